package kv

import (
	"iter"

	"github.com/replkv/replkv/internal/base/lockkey"
	"github.com/replkv/replkv/internal/base/sealed"
)

// This file keeps a table away from the keys of locks and elections. The lock "orders" has its keys
// in the table "orders/".
//
// A program may also name a record after its lease, as service registries do. Such a record cannot be
// told from an election whose value the table can decode. So reads show it, but calls that change many
// records leave it alone: it ends with its lease, whereas a deleted election has two leaders.

// mayBeLock reports whether Migrate and Clear must leave an item alone.
func mayBeLock(item Item) bool { return lockkey.Is(item.Key, item.Lease) }

// isLock reports whether reads must pass over an item.
func (t Table[T]) isLock(item Item) bool {
	if !mayBeLock(item) || sealed.Is(item.Value) { // a wrong encryption key must not hide a record
		return false
	}
	return len(item.Value) == 0 || t.unmarshal(item.Value, new(T)) != nil
}

// recordEvent returns an event as the table sees it. ok is false if it concerns only a lock. If a key
// is overwritten with a lock's value, it may have been a record until then, so that counts as a deletion.
func (t Table[T]) recordEvent(e Event) (_ Event, ok bool) {
	wasLock := e.Prev != nil && t.isLock(*e.Prev)
	if wasLock {
		e.Prev = nil
	}
	if !t.isLock(e.Item) {
		return e, !wasLock || e.Kind == EventPut
	}
	ok = !wasLock && e.Item.Version > 1
	e.Kind = EventDelete
	e.Item = Item{Key: e.Item.Key, ModRevision: e.Item.ModRevision}
	return e, ok
}

// yieldRecords decodes the items of a scan with this limit. If locks have used up a part of the limit, it
// calls more, which continues the scan after a key, at the same revision.
func (t Table[T]) yieldRecords(items iter.Seq2[Item, error], limit int, yield func(Entry[T], error) bool, more func(last string, limit int) iter.Seq2[Item, error]) {
	var read, locks int
	var last string
	for item, err := range items {
		read++
		last = item.Key
		if t.isLock(item) {
			locks++
		} else if !yield(t.Decode(item, err)) || err != nil {
			return
		}
	}
	if locks > 0 && read == limit {
		t.yieldRecords(more(last, locks), locks, yield, more)
	}
}
