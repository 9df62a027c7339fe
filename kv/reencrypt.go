package kv

import (
	"cmp"
	"context"
	"fmt"

	"github.com/replkv/replkv/internal/base/sealed"
	"github.com/replkv/replkv/internal/base/walk"
)

// Reencrypt encrypts each record with the first key of the table's Codec, which must come from
// package encrypt. Records keep their exact contents and their TTLs, and the table stays in use. It
// writes only the records that have another key, so you can repeat it at any time. It never overwrites
// a concurrent write, so all processes must have the same first key before you call it.
//
// If it returns nil, the table needs no other key. It leaves alone a value that it cannot decrypt, and
// a plain value that the table cannot decode, because that may be no record. It then finishes the other
// records, and returns ErrUndecodable with the first such key.
//
// A plain key that has the form of a lock's stays plain, without an error; see [Table]. If that is a record,
// its process must write it again.
//
// Like Migrate, it returns ErrInvalidArgument if the table's prefix ends in a letter or a digit. So it
// does if neither the table nor a Sub has a prefix.
func (t Table[T]) Reencrypt(ctx context.Context) error {
	codec, ok := t.Codec.(sealed.Resealer)
	_, prefix := unwrap(t.Store)
	prefix += t.Prefix
	if !ok || prefix == "" {
		return invalid("Reencrypt needs a table with a Prefix, and with a Codec from Cipher.Codec")
	}
	if err := checkPrefixEnd("Reencrypt", prefix); err != nil {
		return err
	}
	began, err := freshRevision(ctx, t.Store)
	if err != nil {
		return err
	}
	var skipped error
	records := Sub(t.Store, t.Prefix)
	w := newWalk(ctx, records, All(), began)
	w.Bytes = migrateBytes
	err = w.Each(batchKeys, func(items []Item) error {
		var ops []Op
		for _, item := range items {
			value, err := t.reseal(codec, item)
			skipped = cmp.Or(skipped, err)
			if value != nil {
				set := SetOp(item.Key, value)
				set.KeepLease = true
				ops = append(ops, TxnOp(Txn{If: []Compare{RevisionIs(item.Key, item.ModRevision)}, Then: []Op{set}}))
			}
		}
		if len(ops) == 0 {
			return nil
		}
		return walk.Divide(ops, blamesWrites, func(ops []Op) error {
			if _, err := commitTxn(ctx, records, Txn{Then: ops}); err != nil {
				return fmt.Errorf("encrypt record %.100q: %w", ops[0].Txn.If[0].Range.from, err)
			}
			return nil
		})
	})
	if err != nil {
		return withOutcome(err, OutcomeUnknown) // of the whole call, and not of its last batch
	}
	return skipped
}

// reseal returns the new value of an item, or nil if the item must stay as it is.
func (t Table[T]) reseal(codec sealed.Resealer, item Item) ([]byte, error) {
	if mayBeLock(item) && !sealed.Is(item.Value) {
		return nil, nil
	}
	value, err := codec.Reseal(item.Value)
	if err != nil || (value != nil && !sealed.Is(item.Value)) {
		if _, err := t.Decode(item, nil); err != nil {
			return nil, err
		}
	}
	return value, err
}

// Reencrypt is like [Table.Reencrypt]. The indexes stay as they are.
func (t IndexedTable[T]) Reencrypt(ctx context.Context) error { return t.records().Reencrypt(ctx) }
