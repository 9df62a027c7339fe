package records

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// watchedSource calls before for each item that it yields. An error of before ends the scan.
type watchedSource struct {
	kv.KV
	before func() error
}

func (s watchedSource) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	return func(yield func(kv.Item, error) bool) {
		for item, err := range s.KV.Scan(ctx, r, opts...) {
			if failed := s.before(); failed != nil {
				yield(kv.Item{}, failed)
				return
			}
			if !yield(item, err) {
				return
			}
		}
	}
}

// newCopier returns a Copier that deletes. Its source has the even keys below t/, and its store the
// odd ones.
func newCopier(t *testing.T, keys int) (*Copier, *replkv.DB) {
	t.Helper()
	stores := []*replkv.DB{replkvtest.Open(t), replkvtest.Open(t)}
	for first, db := range stores {
		w := kv.NewBulkWriter(t.Context(), db)
		for i := first; i < keys; i += 2 {
			succeeds(t, w.Set(fmt.Sprintf("t/%06d", i), nil))
		}
		succeeds(t, w.Flush())
	}
	began, err := stores[1].Revision(t.Context())
	succeeds(t, err)
	return &Copier{
		Loader:   Loader{DB: stores[1], Notes: io.Discard, Progress: func(Counts) {}},
		Source:   stores[0],
		Prefixes: []string{"t/"},
		Delete:   true,
		Began:    began,
	}, stores[1]
}

func wantCount(t *testing.T, db *replkv.DB, want int64) {
	t.Helper()
	if n, err := db.Count(t.Context(), kv.All()); n != want || err != nil {
		t.Errorf("the store has %d keys, %v; want %d", n, err, want)
	}
}

func TestCopyDeletesNothingIfTheSourceFails(t *testing.T) {
	const sourceKeys = 3
	broken := errors.New("broken")
	for good := range 1 + 2*sourceKeys { // Copy reads the first key, and then all keys twice
		synctest.Test(t, func(t *testing.T) {
			c, db := newCopier(t, 2*sourceKeys)
			left := good
			c.Source = watchedSource{c.Source, func() error {
				if left--; left == -1 {
					return broken
				}
				return nil
			}}
			if err := c.Copy(t.Context()); !errors.Is(err, broken) {
				t.Errorf("after %d items: got the error %v", good, err)
			}
			wantCount(t, db, sourceKeys+c.Counts().Written)
			succeeds(t, c.Copy(t.Context()))
			wantCount(t, db, sourceKeys)
		})
	}
}

func TestCopyKeepsKeysThatAreCreatedMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, db := newCopier(t, 10)
		var created int64
		c.Source = watchedSource{c.Source, func() error {
			created++
			_, err := db.Set(t.Context(), fmt.Sprintf("t/new/%06d", created), nil)
			return err
		}}
		succeeds(t, c.Copy(t.Context()))
		if got := c.Counts(); got != (Counts{Written: 5, Deleted: 5}) {
			t.Errorf("got %+v", got)
		}
		wantCount(t, db, 5+created)
	})
}

func TestCopyGoesOnAfterAnInterruption(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const sourceKeys = pageRecords + 10
		c, db := newCopier(t, 2*sourceKeys)
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		c.Progress = func(counts Counts) {
			if counts.Deleted > 0 {
				interrupt()
			}
		}
		if err := c.Copy(ctx); !errors.Is(err, context.Canceled) || c.Counts().Deleted != pageRecords {
			t.Errorf("got %+v and the error %v", c.Counts(), err)
		}
		var err error
		c.Began, err = db.Revision(t.Context())
		succeeds(t, err)
		succeeds(t, c.Copy(t.Context()))
		wantCount(t, db, sourceKeys)
	})
}
