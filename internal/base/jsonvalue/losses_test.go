package jsonvalue

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"net/netip"
	"net/url"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const (
	latin1 = "caf\xe9"
	large  = int64(1<<53 + 1)
)

var someTime = time.Unix(1e9, 0).UTC()

// refusal is a value, and a part of the error for it.
type refusal struct {
	value any
	says  string
}

func wantRefusals(t *testing.T, cases map[string]refusal) {
	t.Helper()
	for name, c := range cases {
		if raw, err := (Codec{}).Marshal(c.value); err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: Marshal = %.100s, %v, want an error with %q", name, raw, err, c.says)
		}
	}
}

func TestRefusesStringsThatAreNotUTF8(t *testing.T) {
	type quoted struct {
		V string `json:",string"`
	}
	loop := &ring{Text: latin1}
	loop.Left = loop
	wantRefusals(t, map[string]refusal{
		"by itself":            {latin1, "the value is not UTF-8"},
		"an element":           {box[[]string]{[]string{"", latin1}}, "field V[1] is not UTF-8"},
		"a key":                {map[string]int{latin1: 1}, "[a key] is not UTF-8"},
		"in an interface":      {map[string]any{"a": []any{latin1}}, `["a"][0] is not UTF-8`},
		"a key with methods":   {map[binaryKey]int{latin1: 1}, "[a key] is not UTF-8"},
		"quoted":               {quoted{latin1}, "field V is not UTF-8"},
		"from MarshalText":     {box[word]{word{[]byte(latin1)}}, "field V is not UTF-8"},
		"below an unmarshaler": {lenient[string]{latin1}, "field V is not UTF-8"},
		"in a hidden cycle":    {loop, "Text is not UTF-8"},
	})
}

func TestRefusesWhatDoesNotDecode(t *testing.T) {
	type unsettable struct{ *details }
	type named struct {
		*details `json:"details"`
	}
	wantRefusals(t, map[string]refusal{
		"an error":              {box[[]error]{[]error{nil, errors.New("full")}}, "field V[] could not be decoded"},
		"another interface":     {box[fmt.Stringer]{time.March}, "field V could not be decoded"},
		"no unmarshaler":        {box[color]{1}, "field V could not be decoded"},
		"no unmarshaler of key": {box[map[upperKey]int]{map[upperKey]int{{"a"}: 1}}, "field V could not be decoded"},
		"an unexported pointer": {unsettable{&details{7}}, "could not be decoded"},
		"a decoder that panics": {named{&details{7}}, "could not be decoded"},
		"too deep":              {nested(maxDepth + 1), "depth"},
	})
	if _, err := Marshal(time.March, reflect.TypeFor[fmt.Stringer]()); err == nil {
		t.Error("a value whose declared type is an interface with methods is accepted")
	}
}

// Only some releases of Go decode these values.
func TestAcceptsOnlyWhatDecodes(t *testing.T) {
	for _, value := range []any{map[*big.Int]int{big.NewInt(1): 1}, box[struct{ time.Time }]{}} {
		if raw, err := (Codec{}).Marshal(value); err == nil {
			if _, err := decode(raw, reflect.TypeOf(value)); err != nil {
				t.Errorf("%s is accepted, and cannot be decoded: %v", raw, err)
			}
		}
	}
}

func TestRefusesLargeIntegersInInterfaces(t *testing.T) {
	const says = "has an integer beyond 2^53"
	wantRefusals(t, map[string]refusal{
		"positive":             {map[string]any{"id": large}, `field ["id"] ` + says},
		"negative":             {[]any{-large}, says},
		"unsigned":             {[]any{uint64(1<<64 - 1)}, says},
		"in a struct":          {box[any]{&box[[]int64]{[]int64{1, large}}}, "field V.V[1] " + says},
		"a Number":             {[]any{json.Number("9007199254740993")}, says},
		"from a marshaler":     {[]any{big.NewInt(large)}, says},
		"within raw JSON":      {[]any{json.RawMessage(`{"id":9007199254740993}`)}, says},
		"below an unmarshaler": {lenient[any]{large}, says},
	})
}

func TestRefusesInvisibleData(t *testing.T) {
	const says = "whose data JSON cannot see"
	type priced struct {
		Money
		Name string
	}
	counter := new(atomic.Int64)
	counter.Add(1)
	wantRefusals(t, map[string]refusal{
		"by itself":             {Money{1}, says},
		"a field":               {box[Money]{Money{1}}, "field V has the type jsonvalue.Money"},
		"embedded":              {priced{Money{1}, "a"}, "field Money has"},
		"in an interface":       {map[string]any{"err": errors.New("full")}, says},
		"a password in a URL":   {&url.URL{User: url.User("ann")}, "field User has"},
		"an atomic":             {box[*atomic.Int64]{counter}, says},
		"below an unmarshaler":  {lenient[Money]{Money{1}}, says},
		"no unmarshaler":        {shownOnly{1}, says},
		"an embedded marshaler": {struct{ Shown }{Shown{1}}, "field Shown has"},
		"an opaque message":     {&opaqueMessage{name: "ann"}, says},
		"a skipped marshaler":   {[]any{*big.NewInt(1)}, "use a pointer"},
	})
}

func TestRefusesHiddenFields(t *testing.T) {
	type tie struct {
		Account
		*Device
	}
	type shadow struct {
		Account
		ID string
	}
	type tagWins struct {
		Account
		Labeled
	}
	wantRefusals(t, map[string]refusal{
		"a tie":             {tie{Device: &Device{"a"}}, "field Device.ID is hidden"},
		"an outer field":    {shadow{Account{"a"}, "b"}, "field Account.ID is hidden"},
		"a tag":             {tagWins{Account{"a"}, Labeled{"b"}}, "field Account.ID is hidden"},
		"in an interface":   {[]any{shadow{Account{"a"}, "b"}}, "field [0].Account.ID is hidden"},
		"a marshaler":       {event{someTime, "a"}, "field Name is hidden by the marshaler or unmarshaler of the embedded field Time"},
		"through a pointer": {&event{someTime, "a"}, "field Name is hidden by the marshaler"},
		"two levels down":   {struct{ event }{event{someTime, "a"}}, "field event.Name is hidden by the marshaler"},
		"the first of two": {struct {
			Label
			netip.Addr
		}{"a", netip.IPv6Loopback()}, "field Addr is hidden by the marshaler or unmarshaler of the embedded field Label"},
		"a nil-safe method": {[]any{struct {
			*big.Float
			Unit string
		}{big.NewFloat(1), "m"}}, "Unit is hidden by the marshaler"},
		"an unmarshaler": {extended{Extra: 1}, "field Extra is hidden by the marshaler or unmarshaler"},
	})
}

func TestAcceptsWhatLosesNothing(t *testing.T) {
	type stateful struct {
		tracking
		*sync.RWMutex
		cached  int
		Failure error `json:"-"`
		Name    string
	}
	type shadow struct {
		Account
		ID string
	}
	type omitting struct {
		Tip     maybe      `json:",omitzero"`
		Deleted *time.Time `json:",omitzero"`
	}
	type quoted struct {
		ID int64 `json:",string"`
	}
	loop := &ring{Text: "\ufffd"}
	loop.Left = loop
	loop.Right = loop
	for name, value := range map[string]any{
		"bytes":                       []byte(latin1),
		"a replacement character":     box[string]{"\x00\ufffd"},
		"the same escape in raw JSON": json.RawMessage(`"\ufffd"`),
		"encoded by a marshaler":      []any{binaryKey(latin1), "\ufffd"},
		"a hidden cycle":              loop,
		"rounded by a marshaler":      box[rounded]{0.125},
		"left out by a marshaler":     box[redacted]{redacted{"a"}},
		"unexported state":            stateful{tracking{true}, new(sync.RWMutex), 1, errors.New("a"), "a"},
		"no error":                    box[error]{},
		"an error that becomes null":  box[error]{(*url.Error)(nil)},
		"no invisible data":           box[Money]{},
		"an empty message":            &emptyMessage{MessageState{new(1)}},
		"an empty opaque message":     &opaqueMessage{state: MessageState{new(1)}},
		"an empty hidden field":       shadow{ID: "a"},
		"only an embedded time":       event{Time: someTime},
		"a declared marshaler":        formatted[string]{someTime, time.RFC3339},
		"the same through a pointer":  &formatted[string]{someTime, time.RFC3339},
		"omitted":                     omitting{maybe{Price: Money{1}}, new(time.Time)},
		"omitted while empty": struct {
			V color `json:",omitempty"`
		}{},
		"a pointer that becomes null":        box[*day]{new(day)},
		"a declared marshaler that forwards": forwarding{someTime, "a"},
		"a typed integer":                    box[int64]{large},
		"exact numbers":                      []any{1 << 53, -1 << 53, 1e300, float32(0.1), json.Number("1e20")},
		"a large key":                        []any{map[int64]bool{large: true}},
		"a quoted integer":                   []any{quoted{large}},
		"types with marshalers":              []any{someTime, netip.MustParseAddr("::1"), color(1), big.NewInt(7)},
		"decoded with UseNumber":             exact{box[int64]{large}},
		"restored by an unmarshaler":         zoned{"CET", time.FixedZone("CET", 0)},
		"decoded by an unmarshaler":          polymorphic{time.Duration(large)},
		"deep":                               nested(maxDepth),
		"wide":                               make([]chain, 2*maxDepth),
	} {
		want, _ := json.Marshal(value)
		if raw, err := (Codec{}).Marshal(value); err != nil || string(raw) != string(want) {
			t.Errorf("%s: Marshal = %.100s, %v, want %.100s", name, raw, err, want)
		}
	}
}

func TestUsualRecordIsPlain(t *testing.T) {
	type record struct {
		Account
		At   time.Time
		Tags map[string][]int
	}
	if !factsOf(reflect.TypeFor[*record]()).plain {
		t.Error("a record with an embedded struct, a time and a map is not plain")
	}
}
