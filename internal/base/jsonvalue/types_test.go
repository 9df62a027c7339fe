package jsonvalue

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"
	"time"
)

// This file has the types of the programs in losses_test.go.

type box[T any] struct{ V T }

type (
	Account  struct{ ID string }
	Device   struct{ ID string }
	Money    struct{ cents int64 }
	tracking struct{ dirty bool }
	details  struct{ Code int }
	chain    struct{ Next *chain }
	Labeled  struct {
		Label string `json:"ID"`
	}
)

// rounded chooses to lose digits.
type rounded float64

func (r rounded) MarshalJSON() ([]byte, error) { return fmt.Appendf(nil, "%.2f", float64(r)), nil }

// color is written as a name, and read as a number.
type color int

func (color) MarshalText() ([]byte, error) { return []byte("red"), nil }

// shownOnly is written as an object, which the decoder ignores.
type shownOnly struct{ n int }

func (s shownOnly) MarshalJSON() ([]byte, error) { return json.Marshal(map[string]int{"n": s.n}) }

// redacted chooses not to be stored.
type redacted struct{ secret string }

func (redacted) MarshalJSON() ([]byte, error) { return []byte("null"), nil }

// word passes its bytes to JSON as they are.
type word struct{ text []byte }

func (w word) MarshalText() ([]byte, error) { return w.text, nil }

func (w *word) UnmarshalText(text []byte) error {
	w.text = bytes.Clone(text)
	return nil
}

// binaryKey keeps its string by itself.
type binaryKey string

func (k binaryKey) MarshalText() ([]byte, error) {
	return base64.StdEncoding.AppendEncode(nil, []byte(k)), nil
}

// ring has a cycle that its marshaler hides.
type ring struct {
	Left  *ring
	Right *ring
	Text  string
}

func (r *ring) MarshalJSON() ([]byte, error) { return json.Marshal(map[string]string{"Text": r.Text}) }

// lenient has an unmarshaler that changes nothing.
type lenient[T any] struct{ V T }

func (l *lenient[T]) UnmarshalJSON(data []byte) error { return json.Unmarshal(data, (*box[T])(l)) }

// exact decodes numbers without rounding them.
type exact struct{ V any }

func (e *exact) UnmarshalJSON(data []byte) error {
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	return d.Decode((*box[any])(e))
}

// zoned restores one field from another.
type zoned struct {
	Name string
	Zone *time.Location
}

func (z *zoned) UnmarshalJSON(data []byte) error {
	type fields zoned
	err := json.Unmarshal(data, (*fields)(z))
	z.Zone = time.FixedZone(z.Name, 0)
	return err
}

// polymorphic decodes its interface by itself.
type polymorphic struct{ V fmt.Stringer }

func (p *polymorphic) UnmarshalJSON(data []byte) error {
	var concrete box[time.Duration]
	err := json.Unmarshal(data, &concrete)
	p.V = concrete.V
	return err
}

// formatted declares a marshaler that may write just what its embedded time would.
type formatted[T any] struct {
	time.Time
	Layout T
}

func (f formatted[T]) MarshalJSON() ([]byte, error) {
	return json.Marshal(f.Format(fmt.Sprint(f.Layout)))
}

// event gets its marshaler from the time.
type event struct {
	time.Time
	Name string
}

// extended gets an unmarshaler that does not know Extra.
type extended struct {
	lenient[int]
	Extra int
}

// maybe tells JSON when to leave it out.
type maybe struct {
	Set   bool
	Price Money
}

func (o maybe) IsZero() bool { return !o.Set }

// MessageState, emptyMessage and opaqueMessage have the shapes that protoc generates.
type (
	MessageState  struct{ info *int }
	emptyMessage  struct{ state MessageState }
	opaqueMessage struct {
		state    MessageState
		name     string `protobuf:"bytes,1"`
		Presence [1]uint32
	}
)

// upperKey changes when it is encoded.
type upperKey struct{ Name string }

func (k upperKey) MarshalText() ([]byte, error) { return []byte(strings.ToUpper(k.Name)), nil }

func nested(depth int) (c *chain) {
	for range depth {
		c = &chain{c}
	}
	return c
}

// Label has a marshaler that JSON prefers to MarshalText.
type Label string

func (l Label) MarshalJSON() ([]byte, error) { return json.Marshal(string(l)) }

func (l *Label) UnmarshalJSON(data []byte) error { return json.Unmarshal(data, (*string)(l)) }

// Shown is shownOnly under a name that an embedded field can export.
type Shown shownOnly

func (s Shown) MarshalJSON() ([]byte, error) { return shownOnly(s).MarshalJSON() }

// day writes null, which its unmarshaler refuses.
type day struct{}

func (day) MarshalJSON() ([]byte, error) { return []byte("null"), nil }

func (*day) UnmarshalJSON(data []byte) error { return fmt.Errorf("%s is no day", data) }

// forwarding chooses to store only its time.
type forwarding struct {
	time.Time
	Cached string
}

func (f forwarding) MarshalJSON() ([]byte, error) { return f.Time.MarshalJSON() }
