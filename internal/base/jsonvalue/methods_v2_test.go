//go:build go1.27 && goexperiment.jsonv2

package jsonvalue

import (
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"io"
	"math/big"
	"reflect"
	"strconv"
	"testing"
)

// streamed has the new methods, on its pointer.
type streamed struct{ cents int64 }

func (s *streamed) MarshalJSONTo(e *jsontext.Encoder) error { return jsonv2.MarshalEncode(e, s.cents) }

func (s *streamed) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	return jsonv2.UnmarshalDecode(d, &s.cents)
}

// appended has AppendText without MarshalText.
type appended struct{ cents int64 }

func (a *appended) AppendText(b []byte) ([]byte, error) {
	return strconv.AppendInt(b, a.cents, 10), nil
}

func (a *appended) UnmarshalText(b []byte) (err error) {
	a.cents, err = strconv.ParseInt(string(b), 10, 64)
	return err
}

// overruled has an old method on its value, which the new one on its pointer replaces.
type overruled struct{ streamed }

func (overruled) MarshalJSON() ([]byte, error) { return []byte("0"), nil }

// halfMigrated is written by an old method, and read by a new one.
type halfMigrated struct{ cents int64 }

func (h *halfMigrated) MarshalJSON() ([]byte, error) { return json.Marshal([]int64{h.cents}) }

func (h *halfMigrated) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	var list []int64
	if d.PeekKind() != '[' {
		return d.SkipValue()
	}
	err := jsonv2.UnmarshalDecode(d, &list)
	h.cents = list[0]
	return err
}

// declining leaves its fields to JSON.
type declining struct{ Amount streamed }

func (declining) MarshalJSONTo(*jsontext.Encoder) error { return errors.ErrUnsupported }

// decliningToText leaves itself to the methods of its pointer.
type decliningToText struct{ appended }

func (decliningToText) MarshalJSONTo(*jsontext.Encoder) error { return errors.ErrUnsupported }

// namesake has a method that JSON does not call.
type namesake struct{ Amount big.Int }

func (namesake) MarshalJSONTo(io.Writer) error { return nil }

// ledger encodes a map that JSON could not.
type ledger struct{ Amounts map[string]streamed }

func (l ledger) MarshalJSONTo(e *jsontext.Encoder) error {
	err := e.WriteToken(jsontext.BeginObject)
	for name, amount := range l.Amounts { // in another order each time
		err = errors.Join(err, e.WriteToken(jsontext.String(name)), jsonv2.MarshalEncode(e, &amount))
	}
	return errors.Join(err, e.WriteToken(jsontext.EndObject))
}

func (l *ledger) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	return jsonv2.UnmarshalDecode(d, &l.Amounts)
}

// trusting panics at anything but a number.
type trusting struct{ streamed }

func (s *trusting) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	token, err := d.ReadToken()
	if err == nil {
		s.cents, err = token.Int()
	}
	return err
}

// Left and Right hide each other's method in twins, whose fields JSON then encodes.
type (
	Left  struct{ Amount streamed }
	Right struct{ Count int }
	twins struct {
		Left
		Right
	}
)

func (Left) MarshalJSONTo(e *jsontext.Encoder) error  { return e.WriteToken(jsontext.Null) }
func (Right) MarshalJSONTo(e *jsontext.Encoder) error { return e.WriteToken(jsontext.Null) }

// optional cannot be encoded while it is unset.
type optional struct {
	Set    bool
	Amount streamed
}

func (o optional) IsZero() bool { return !o.Set }

func (optional) MarshalJSONTo(*jsontext.Encoder) error { panic("unset") }

func TestV2OmittedFieldIsNotEncoded(t *testing.T) {
	raw, err := Codec{}.Marshal(struct {
		Tip optional `json:",omitzero"`
	}{optional{Amount: streamed{1}}})
	if err != nil || string(raw) != "{}" {
		t.Errorf("Marshal = %s, %v, want {}", raw, err)
	}
}

func TestV2MethodsReadBack(t *testing.T) {
	amount := streamed{1250}
	for name, test := range map[string]func(*testing.T){
		"MarshalJSONTo":              readsBackEverywhere(amount),
		"AppendText":                 readsBackEverywhere(appended{1250}),
		"before MarshalJSON":         readsBackEverywhere(overruled{amount}),
		"UnmarshalJSONFrom":          readsBackEverywhere(halfMigrated{1250}),
		"an unmarshaler that panics": readsBackEverywhere(trusting{amount}),
		"not promoted":               readsBackEverywhere(twins{Left{amount}, Right{1}}),
		"declined for the fields":    readsBackEverywhere(declining{amount}),
		"declined for a method":      readsBackEverywhere(decliningToText{appended{1250}}),
		"another signature":          readsBackEverywhere(namesake{*big.NewInt(1250)}),
		"a map that its type saves":  readsBackEverywhere(ledger{map[string]streamed{"a": amount, "b": {1}, "c": {2}, "d": {3}}}),
	} {
		t.Run(name, test)
	}
}

// readsBackEverywhere tries a value by itself, and as a part of others. Only in a map may it be refused.
func readsBackEverywhere[T any](v T) func(*testing.T) {
	return func(t *testing.T) {
		for _, whole := range []any{v, &v, struct{ Field T }{v}, [1]T{v}, []T{v}, map[string]*T{"a": &v}, map[string]T{"a": v}} {
			raw, err := Codec{}.Marshal(whole)
			if _, inMap := whole.(map[string]T); inMap && err != nil {
				continue
			}
			back := reflect.New(reflect.TypeOf(whole))
			if err == nil {
				err = json.Unmarshal(raw, back.Interface())
			}
			if got := back.Elem().Interface(); err != nil || !reflect.DeepEqual(got, whole) {
				t.Errorf("%#v is stored as %s, and reads back as %#v, %v", whole, raw, got, err)
			}
		}
	}
}

// codedError is stored without its text on purpose.
type codedError struct{ code int }

func (codedError) Error() string { return "failed" }

func (e codedError) MarshalJSONTo(enc *jsontext.Encoder) error {
	return jsonv2.MarshalEncode(enc, e.code)
}

func TestV2MarshalerInAnInterface(t *testing.T) {
	raw, err := Codec{}.Marshal([]any{codedError{7}})
	if err != nil || string(raw) != "[7]" {
		t.Errorf("Marshal = %s, %v, want [7]", raw, err)
	}
}
