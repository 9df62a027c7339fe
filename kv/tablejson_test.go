package kv_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"reflect"
	"testing"
	"time"

	"github.com/replkv/replkv/kv"
)

// shown has a marshaler, but no unmarshaler.
type shown struct{ N int }

func (s *shown) MarshalJSON() ([]byte, error) { return json.Marshal(fmt.Sprint("number ", s.N)) }

// label has a text marshaler, but no unmarshaler.
type label int

func (*label) MarshalText() ([]byte, error) { return []byte("label"), nil }

// login hides its password when it is marshaled, and sets a default when it is unmarshaled.
type login struct{ User, Password string }

func (l *login) MarshalJSON() ([]byte, error) { return json.Marshal(map[string]string{"User": l.User}) }

func (l *login) UnmarshalJSON(data []byte) error {
	type fields login
	err := json.Unmarshal(data, (*fields)(l))
	if l.User == "" {
		l.User = "guest"
	}
	return err
}

// private accepts {} without an error.
type private struct{ n int }

func (p *private) MarshalJSON() ([]byte, error) { return json.Marshal(map[string]int{"n": p.n}) }

func (p *private) UnmarshalJSON(data []byte) error {
	var m map[string]int
	err := json.Unmarshal(data, &m)
	p.n = m["n"]
	return err
}

// hooked cannot be encoded without its marshaler.
type hooked struct {
	Hook func()
	Name string
}

func (h *hooked) MarshalText() ([]byte, error)    { return []byte(h.Name), nil }
func (h *hooked) UnmarshalText(text []byte) error { h.Name = string(text); return nil }

// renamed has no unmarshaler, and its marshaler shows a field that is not stored.
type renamed struct {
	Name  string
	views int
}

func (r *renamed) MarshalJSON() ([]byte, error) {
	return json.Marshal(map[string]any{"title": r.Name, "views": r.views})
}

// attached has no unmarshaler, and its marshaler needs a field that is not stored.
type attached struct {
	Name  string
	owner *string
}

func (a *attached) MarshalText() ([]byte, error) { return []byte(*a.owner + "/" + a.Name), nil }

// wrapper has no unmarshaler, but a field that needs its marshaler.
type wrapper struct{ P private }

func (w *wrapper) MarshalJSON() ([]byte, error) {
	type fields wrapper
	return json.Marshal((*fields)(w))
}

type pair[A, B any] struct {
	A A
	B B
}

type ledger struct {
	Sum  big.Int
	Next *ledger
}

// stores checks that a table encodes value as want, and decodes that as value.
func stores[T any](t *testing.T, value T, want string) {
	t.Helper()
	op, err := kv.Table[T]{}.SetOp("k", value)
	if err != nil || string(op.Value) != want {
		t.Errorf("%T is stored as %s, want %s: %v", value, op.Value, want, err)
		return
	}
	if e, err := (kv.Table[T]{}).Decode(kv.Item{Value: op.Value}, nil); err != nil || !reflect.DeepEqual(e.Value, value) {
		t.Errorf("%T reads back as %+v, want %+v: %v", value, e.Value, value, err)
	}
}

func refuses[T any](t *testing.T, value T) {
	t.Helper()
	if op, err := (kv.Table[T]{}).SetOp("k", value); !errors.Is(err, kv.ErrInvalidArgument) {
		t.Errorf("%T is stored as %s: %v", value, op.Value, err)
	}
}

func TestPointerMarshalers(t *testing.T) {
	n := *big.NewInt(12)
	stores(t, n, `12`)
	stores(t, [1]big.Int{n}, `[12]`)
	stores(t, struct{ big.Int }{n}, `12`)
	stores(t, struct{ ledger }{ledger{n, &ledger{Sum: n}}}, `{"Sum":12,"Next":{"Sum":12,"Next":null}}`)
	stores(t, pair[big.Rat, private]{*big.NewRat(1, 3), private{7}}, `{"A":"1/3","B":{"n":7}}`)
	stores(t, private{7}, `{"n":7}`)
	stores(t, wrapper{private{7}}, `{"P":{"n":7}}`)
	stores(t, hooked{Name: "a"}, `"a"`)
	stores(t, pair[big.Int, map[string]shown]{n, map[string]shown{"a": {1}}}, `{"A":12,"B":{"a":{"N":1}}}`)

	refuses(t, map[string]big.Int{"a": n})
	refuses(t, &pair[int, []map[string]private]{B: []map[string]private{{"a": {7}}}})
	refuses(t, pair[big.Int, shown]{n, shown{1}})
	refuses(t, pair[big.Int, login]{n, login{"ann", "secret"}})
}

// TestEncodingWithoutPointer lists values that read back from json.Marshal(value). They must keep
// that encoding.
func TestEncodingWithoutPointer(t *testing.T) {
	n := *big.NewInt(12)
	stores(t, shown{1}, `{"N":1}`)
	stores(t, pair[shown, label]{shown{1}, 2}, `{"A":{"N":1},"B":2}`)
	stores(t, map[string]shown{"a": {1}}, `{"a":{"N":1}}`)
	stores(t, login{"ann", "secret"}, `{"User":"ann","Password":"secret"}`)
	stores(t, &n, `12`)
	stores(t, (*big.Int)(nil), `null`)
	stores(t, (*map[string]big.Int)(nil), `null`)
	stores(t, []big.Int{n}, `[12]`)
	stores(t, map[string]*big.Int{"a": &n, "b": nil}, `{"a":12,"b":null}`)
	stores(t, map[string]big.Int{}, `{}`)
	stores[any](t, nil, `null`)
	stores[any](t, map[string]any{"a": 1.5}, `{"a":1.5}`)
	stores(t, time.Unix(0, 0).UTC(), `"1970-01-01T00:00:00Z"`)
	type optional struct {
		A big.Int `json:",omitzero"`
		B big.Int `json:"-"`
	}
	stores(t, map[string]optional{"a": {}}, `{"a":{}}`)

	if op, err := (kv.Table[login]{}).SetOp("k", login{Password: "secret"}); err != nil || string(op.Value) != `{"User":"","Password":"secret"}` {
		t.Errorf("a value that gets a default is stored as %s: %v", op.Value, err)
	}
}

// TestMarshalerWithoutInverse checks that an unexported field does not make the codec call a
// marshaler that nothing reads back.
func TestMarshalerWithoutInverse(t *testing.T) {
	if op, err := (kv.Table[renamed]{}).SetOp("k", renamed{"a", 3}); err != nil || string(op.Value) != `{"Name":"a"}` {
		t.Errorf("it is stored as %s: %v", op.Value, err)
	}
	if op, err := (kv.Table[attached]{}).SetOp("k", attached{"a", new("ann")}); err != nil || string(op.Value) != `{"Name":"a"}` {
		t.Errorf("it is stored as %s: %v", op.Value, err)
	}
}

// invoice needs its marshaler for the sum, but that hides the name from the decoder.
type invoice struct {
	Name string
	Sum  big.Int
}

func (v *invoice) MarshalJSON() ([]byte, error) {
	return json.Marshal(map[string]any{"title": v.Name, "Sum": &v.Sum})
}

// notified cannot be encoded without its marshaler, which hides the name too.
type notified struct {
	Name string
	Done chan struct{}
}

func (v *notified) MarshalJSON() ([]byte, error) {
	return json.Marshal(map[string]any{"title": v.Name})
}

// owned has a marshaler that panics on what its unmarshaler returns.
type owned attached

func (o *owned) MarshalJSON() ([]byte, error) {
	return json.Marshal(map[string]string{"Name": o.Name, "Owner": *o.owner})
}

func (o *owned) UnmarshalJSON(b []byte) error { return json.Unmarshal(b, (*attached)(o)) }

func TestMarshalerThatLosesAField(t *testing.T) {
	if op, err := (kv.Table[invoice]{}).SetOp("k", invoice{"a", *big.NewInt(12)}); !errors.Is(err, kv.ErrInvalidArgument) {
		t.Errorf("it is stored as %s: %v", op.Value, err)
	}
	if op, err := (kv.Table[notified]{}).SetOp("k", notified{Name: "a"}); !errors.Is(err, kv.ErrInvalidArgument) {
		t.Errorf("it is stored as %s: %v", op.Value, err)
	}
	if op, err := (kv.Table[owned]{}).SetOp("k", owned{"a", new("ann")}); err != nil || string(op.Value) != `{"Name":"a"}` {
		t.Errorf("it is stored as %s: %v", op.Value, err)
	}
}

// typeCodec stores the type of a value.
type typeCodec struct{ kv.Codec }

func (typeCodec) Marshal(v any) ([]byte, error) { return fmt.Appendf(nil, "%T", v), nil }

func TestCodecGetsTheValue(t *testing.T) {
	if op, err := (kv.Table[big.Int]{Codec: typeCodec{}}).SetOp("k", big.Int{}); err != nil || string(op.Value) != "big.Int" {
		t.Errorf("the codec got a %s: %v", op.Value, err)
	}
}
