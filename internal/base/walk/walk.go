// Package walk lists a range of keys in batches, and ends however fast the range is written. It is
// generic because package kv imports it.
package walk

import (
	"errors"
	"iter"
)

// Range is kv.Range.
type Range[R any] interface{ After(key string) R }

// A Walk lists each key that existed at the revision Began, unless the key is deleted before the
// walk reaches it. It leaves out all keys that were created later, wherever they are in the range,
// so writers cannot add to its batches. It reads each batch at a new revision, so it may take
// longer than the store keeps its history.
type Walk[Item any, R Range[R], Revision ~int64] struct {
	// Scan yields up to limit items of r at the revision *at. If that is 0, it first sets *at to
	// the member's newest revision. It waits until the member has atLeast. If both are 0, the read
	// is linearizable.
	Scan func(r R, atLeast Revision, at *Revision, limit int) iter.Seq2[Item, error]
	// Describe returns the key of an item, its value, and the revision that created the key.
	Describe func(Item) (key string, value []byte, created Revision)
	// Compacted is the error of Scan for a revision that has left the history.
	Compacted error

	Rest  R        // has not been listed; the caller may change it between batches
	Began Revision // defaults to the revision of the first batch
	// No batch is older than AtLeast or Began. One of them must be a fresh revision if the store's
	// reads may be stale.
	AtLeast Revision
	Bytes   int // a batch ends with the item that brings it to this size; 0 means no limit

	page int // the limit of the next Scan; it doubles until a batch is full, so that it overtakes any writer
}

// Batch is a part of a Walk.
type Batch[Item any, Revision ~int64] struct {
	Items []Item
	At    Revision // at which the items were read
	Last  bool     // no batch follows; only such a batch can be empty
}

// maxPage limits how far the pages grow while a walk passes new keys.
const maxPage = 1 << 20

// Next returns the next batch, which has up to n items.
func (w *Walk[Item, R, Revision]) Next(n int) (Batch[Item, Revision], error) {
	w.page = n
	for {
		b, err := w.read(n)
		if !errors.Is(err, w.Compacted) {
			return b, err
		}
		if len(b.Items) > 0 {
			return b, nil
		}
	}
}

// read fills a batch at one revision, at which the range has a fixed end.
func (w *Walk[Item, R, Revision]) read(n int) (b Batch[Item, Revision], err error) {
	size := 0
	for ; !b.Last; w.page = min(2*w.page, maxPage) {
		empty := true
		for item, err := range w.Scan(w.Rest, max(w.AtLeast, w.Began, b.At), &b.At, w.page) {
			if err != nil {
				return b, err
			}
			empty = false
			if w.Began == 0 {
				w.Began = b.At
			}
			key, value, created := w.Describe(item)
			w.Rest = w.Rest.After(key)
			if w.Began != 0 && created > w.Began { // an application's own KV may not report its revision
				continue
			}
			b.Items = append(b.Items, item)
			size += len(key) + len(value)
			if len(b.Items) == n || (w.Bytes > 0 && size >= w.Bytes) {
				return b, nil
			}
		}
		if empty && len(b.Items) > 0 && b.At != 0 && b.At < w.Began { // an application's own KV has ignored atLeast
			return b, nil
		}
		b.Last = empty
	}
	return b, nil
}

// Each calls do for each batch of up to n items, until do fails.
func (w *Walk[Item, R, Revision]) Each(n int, do func([]Item) error) error {
	for {
		b, err := w.Next(n)
		if err == nil && len(b.Items) > 0 {
			err = do(b.Items)
		}
		if err != nil || b.Last {
			return err
		}
	}
}

// Divide calls do for all items. If that fails, and fewerMayWork accepts the error, it does the
// same for each half.
func Divide[Item any](items []Item, fewerMayWork func(error) bool, do func([]Item) error) error {
	err := do(items)
	half := len(items) / 2
	if err == nil || half == 0 || !fewerMayWork(err) {
		return err
	}
	if err := Divide(items[:half], fewerMayWork, do); err != nil {
		return err
	}
	return Divide(items[half:], fewerMayWork, do)
}
