package kv_test

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/replkv/replkv/encrypt"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// writeOnly is encoded as a string, which JSON cannot decode into a number.
type writeOnly int

func (writeOnly) MarshalText() ([]byte, error) { return []byte("text"), nil }

type uncheckedJSON struct{}

func (uncheckedJSON) Marshal(v any) ([]byte, error)      { return json.Marshal(v) }
func (uncheckedJSON) Unmarshal(data []byte, v any) error { return json.Unmarshal(data, v) }

func TestIndexedTableRefusesWhatItCannotDecode(t *testing.T) {
	type record struct {
		Month  fmt.Stringer
		Number *writeOnly
	}
	ctx, db := t.Context(), replkvtest.Open(t)
	cipher, err := encrypt.New(rand.Text() + rand.Text())
	must(t, err)
	for _, c := range []struct {
		value  record
		codec  kv.Codec
		want   error
		status int
	}{
		{record{Month: time.March}, nil, kv.ErrInvalidArgument, 400},
		{record{Month: time.March}, cipher.Codec(nil), kv.ErrInvalidArgument, 400},
		{record{Month: &time.Time{}}, nil, kv.ErrInvalidArgument, 400},
		{record{Month: time.UTC}, nil, kv.ErrInvalidArgument, 400},
		{record{Number: new(writeOnly)}, nil, kv.ErrInvalidArgument, 400},
		{record{Month: time.March}, uncheckedJSON{}, kv.ErrInvalidArgument, 400},
		{record{Number: new(writeOnly)}, uncheckedJSON{}, kv.ErrUndecodable, 500},
	} {
		table := kv.IndexedTable[record]{Store: db, Prefix: "t/", Codec: c.codec}
		_, set := table.Set(ctx, "k", c.value)
		_, update := db.Update(ctx, func(tx *kv.Tx) error { return table.In(tx).Set("k", c.value) })
		w := table.BulkWriter(ctx)
		bulk := errors.Join(w.Set("k", c.value), w.Flush())
		for _, err := range []error{set, update, bulk} {
			if !errors.Is(err, c.want) || kv.OutcomeOf(err) != kv.OutcomeNotDone || kv.HTTPStatus(err) != c.status {
				t.Errorf("%+v: got %v (%v, %d), want %v", c.value, err, kv.OutcomeOf(err), kv.HTTPStatus(err), c.want)
			}
		}
	}
	if left := contents(t, db); len(left) > 0 {
		t.Errorf("refused calls have written %q", left)
	}
}
