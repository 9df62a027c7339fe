package kv

import (
	"bytes"
	"context"
	"errors"
	"reflect"

	"github.com/replkv/replkv/internal/base/jsonvalue"
	"github.com/replkv/replkv/internal/base/sealed"
)

// This file keeps the JSON members of a record that the table's type does not know. A write keeps them
// if it changes a record that the program has read, and drops them if it replaces the record.

// keepsUnknown reports whether the table stores JSON that can have unknown members.
func (t Table[T]) keepsUnknown() bool {
	cipher, encrypts := t.Codec.(sealed.Codec)
	return (t.Codec == nil || (encrypts && cipher.IsJSON())) && jsonvalue.CanHaveUnknown(reflect.TypeFor[T]())
}

// plain returns the JSON of a value, or nil if the value cannot be decrypted.
func (t Table[T]) plain(value []byte) []byte {
	if cipher, ok := t.Codec.(sealed.Codec); ok {
		value, _ = cipher.Decrypt(value)
	}
	return value
}

func (t Table[T]) mayHaveUnknown(stored []byte) bool {
	return len(stored) > 0 && t.keepsUnknown() && jsonvalue.MayHaveUnknown(t.plain(stored), reflect.TypeFor[T]())
}

// keepUnknown returns the new value raw with the unknown members of the stored one.
func (t Table[T]) keepUnknown(stored, raw []byte) []byte {
	if !t.mayHaveUnknown(stored) {
		return raw
	}
	raw = jsonvalue.Keep(t.plain(stored), t.plain(raw), reflect.TypeFor[T]())
	if cipher, ok := t.Codec.(sealed.Codec); ok {
		return cipher.Encrypt(raw)
	}
	return raw
}

// keepUnknownAt is keepUnknown for a Set with IfRevision(rev).
func (t Table[T]) keepUnknownAt(ctx context.Context, key string, rev Revision, raw []byte) ([]byte, error) {
	if rev <= 0 || !t.keepsUnknown() {
		return raw, nil
	}
	records := Sub(t.Store, t.Prefix)
	stored, err := records.Get(ctx, key, Local())
	if stored.ModRevision < rev { // the member may be behind. No wrapper can make GetMany stale
		var items map[string]Item
		items, err = records.GetMany(ctx, key)
		stored = items[key]
	}
	if err != nil && !errors.Is(err, ErrPermissionDenied) { // a caller that may only write has not read the record
		return nil, err
	}
	if stored.ModRevision == rev { // otherwise the Set fails
		raw = t.keepUnknown(stored.Value, raw)
	}
	return raw, nil
}

// unknownRecords has the records that an Update has read, and that have members which their table does not know.
type unknownRecords struct {
	keys map[string]bool
	// recent has copies of the latest values, up to maxRecentBytes. Without them, each Set in a long
	// scan would cost a client a request.
	recent map[string][]byte
	bytes  int
}

const maxRecentBytes = 8 << 20

func (u *unknownRecords) add(key string, value []byte) {
	if u.keys == nil {
		u.keys = map[string]bool{}
	}
	if u.bytes += len(value); u.recent == nil || u.bytes > maxRecentBytes {
		u.recent = map[string][]byte{}
		u.bytes = len(value)
	}
	u.keys[key] = true
	u.recent[key] = bytes.Clone(value)
}

// noted passes on the result of a read. In an Update, it first notes a record with unknown members.
func (t TableView[T]) noted(e Entry[T], err error) (Entry[T], error) {
	if err == nil && t.from.updates() && t.table.mayHaveUnknown(e.Item.Value) {
		t.from.unknown.add(t.from.prefix+e.Key, e.Item.Value)
	}
	return e, err
}

// notedValue returns the value of a record that noted has marked, and nil for any other. The Update
// depends on that record already, so it gets no further condition.
func (t *Tx) notedValue(key string) ([]byte, error) {
	full := t.prefix + key
	if !t.unknown.keys[full] {
		return nil, nil
	}
	if w, ok := t.writes.byKey[full]; ok {
		return w.value, nil
	}
	if value, ok := t.unknown.recent[full]; ok {
		return value, nil
	}
	item, err := snapshotTx{&t.ReadTx}.Get(key)
	return item.Value, err
}
