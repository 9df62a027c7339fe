package index

import (
	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/store/internal/row"
)

// This file has what all jobs share that copy changes: rewriting in place, moving, and merging.

// eachChange calls fn with the changes in place from revision first up to, but not including, next. If gone is not nil, it has an
// entry for each of them, and change is nil for those that are gone. The arguments are valid only during the call.
func (x *Index) eachChange(first, next uint64, gone []bool, pace *pacer, fn func(rev uint64, key, change []byte) error) (err error) {
	n := 0
	for k, it := range row.Keys(x.db, row.NumberKey(row.SpaceChange, first), row.NumberKey(row.SpaceChange, next), &err) {
		rev, key, err := row.SplitNumberKey(k)
		var change []byte
		if err == nil && (gone == nil || !gone[n]) {
			change, err = row.ReadValue(it)
			if err == nil {
				_, _, err = row.DecodeVersion(change, rev) // so it is not nil
			}
		}
		if err == nil {
			err = fn(rev, key, change)
		}
		if n++; err == nil && n%x.sizes.step == 0 {
			err = pace.rest()
		}
		if err != nil {
			return err
		}
	}
	return err
}

// maxCopyBytes limits the memory of each batch that a copier commits.
const maxCopyBytes = 1 << 20

// copier commits rows in small batches, so that other writers do not have to wait for long.
type copier struct {
	x      *Index
	pace   *pacer
	before func(*pebble.Batch) error // if set, it is called before each commit

	b     *pebble.Batch
	rows  int // since the last commit
	bytes int // in all commits
}

func (x *Index) newCopier(pace *pacer) *copier { return &copier{x: x, pace: pace, b: x.db.NewBatch()} }

// put writes a row, or deletes it if value is nil.
func (w *copier) put(k, value []byte) (err error) {
	if value == nil {
		err = w.b.Delete(k, nil)
	} else {
		err = w.b.Set(k, value, nil)
	}
	if err != nil {
		return err
	}
	return w.skip()
}

// skip counts a row that needs no write.
func (w *copier) skip() error {
	if w.rows++; w.rows < w.x.sizes.step && w.b.Len() < maxCopyBytes {
		return nil
	}
	return w.end()
}

// end commits the rest.
func (w *copier) end() error {
	if w.rows == 0 {
		return nil
	}
	b := w.b
	w.b, w.rows, w.bytes = w.x.db.NewBatch(), 0, w.bytes+b.Len()
	if w.before != nil {
		if err := w.before(b); err != nil {
			return err
		}
	}
	if err := w.x.eng.Commit(b); err != nil {
		return err
	}
	return w.pace.rest()
}

// flush is like end, but also waits for the disk if much has been written. Otherwise, one copy after another could fill
// all memtables, and apply would stall.
func (w *copier) flush() error {
	if err := w.end(); err != nil || w.bytes < 4*maxCopyBytes {
		return err
	}
	return w.x.eng.Flush()
}
