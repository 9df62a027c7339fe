package kv

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv/tuple"
)

// encoded keeps its binary string by itself.
type encoded struct{ Key, Text string }

func (e encoded) MarshalJSON() ([]byte, error) {
	return json.Marshal([]string{base64.StdEncoding.EncodeToString([]byte(e.Key)), e.Text})
}

// outcome decodes its error by itself.
type outcome struct{ Failure error }

func (o *outcome) UnmarshalJSON([]byte) error { return nil }

// ring has a cycle that its marshaler hides.
type ring struct {
	Left, Right *ring
	Text        string
}

func (r ring) MarshalJSON() ([]byte, error) { return json.Marshal(r.Text) }

type upload struct {
	File    string
	Size    int64
	Tags    []string
	Created time.Time
	Failure error
	Parts   []upload
	Hidden  error `json:"-"`
}

func refusal[T any](value T) error {
	_, err := Table[T]{}.SetOp("k", value)
	return err
}

func TestTableRefusesWhatDoesNotReadBack(t *testing.T) {
	key := tuple.Int(200)
	failure := errors.New("no room")
	latin1 := "caf\xe9\r\n\t"
	loop := &ring{Text: latin1}
	loop.Left, loop.Right = loop, loop
	for name, c := range map[string]struct {
		err  error
		says string // "" if the value is accepted
	}{
		"a binary value":          {refusal(key), "the value is a string with binary data"},
		"a binary field":          {refusal(upload{File: key}), "field File is a string with binary data, which JSON would change; use []byte"},
		"a time as a key":         {refusal(&upload{Tags: []string{"", tuple.Time(time.Unix(1e9, 0))}}), "field Tags[1] is"},
		"a key of a map":          {refusal(map[string]int{key: 1}), "[a key] is"},
		"in an empty interface":   {refusal(map[string]any{"a": []any{key}}), `["a"][0] is`},
		"an error":                {refusal(upload{Failure: failure}), "field Failure has the interface type error"},
		"a nested error":          {refusal(upload{Parts: []upload{{}, {Failure: failure}}}), "field Parts[1].Failure has"},
		"an interface as a whole": {refusal(failure), "the value has the interface type error"},

		"another interface":          {err: refusal[fmt.Stringer](time.Second)},
		"bytes":                      {err: refusal([]byte(key))},
		"text in another encoding":   {err: refusal(upload{File: latin1})},
		"control characters":         {err: refusal(upload{File: "\x00\x01\ufffd"})},
		"each in another field":      {err: refusal(upload{File: latin1, Tags: []string{"\x00"}})},
		"JSON with the same escapes": {err: refusal(json.RawMessage(`"\u0015\ufffd"`))},
		"encoded by a marshaler":     {err: refusal(encoded{key, latin1})},
		"a hidden cycle":             {err: refusal(*loop)},
		"an error that is left out":  {err: refusal(upload{Hidden: failure})},
		"an error that becomes null": {err: refusal(upload{Failure: (*UniqueError)(nil)})},
		"decoded by an unmarshaler":  {err: refusal(outcome{failure})},
	} {
		if c.says == "" && c.err != nil || c.says != "" && (!errors.Is(c.err, ErrInvalidArgument) || !strings.Contains(c.err.Error(), c.says)) {
			t.Errorf("%s: got %v, want %q", name, c.err, c.says)
		}
	}
}
