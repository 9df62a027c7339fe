package client

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv/internal/testkit/kvtest"
	"github.com/replkv/replkv/kv"
)

// breakingList has three leases, and fails once before the last.
type breakingList struct {
	*kvtest.Fake
	err    error
	broken atomic.Bool
}

func (b *breakingList) LeasePages(context.Context) iter.Seq2[[]kv.LeaseInfo, error] {
	return func(yield func([]kv.LeaseInfo, error) bool) {
		for id := kv.LeaseID(1); id <= 3; id++ {
			if id == 3 && !b.broken.Swap(true) {
				yield(nil, b.err)
				return
			}
			if !yield([]kv.LeaseInfo{{ID: id}}, nil) {
				return
			}
		}
	}
}

func TestLeasePagesAfterAnError(t *testing.T) {
	for _, c := range []struct {
		cause, want error
		ids         []kv.LeaseID
	}{{kv.ErrNoLeader, nil, []kv.LeaseID{1, 2, 3}}, {kv.ErrCorrupt, kv.ErrCorrupt, []kv.LeaseID{1, 2}}} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld()
			w.serve(t, "a", &breakingList{Fake: kvtest.NewFake(), err: c.cause})
			var ids []kv.LeaseID
			var last error
			for page, err := range w.client(t, Config{}, "a").LeasePages(t.Context()) {
				last = err
				for _, l := range page {
					ids = append(ids, l.ID)
				}
			}
			if !errors.Is(last, c.want) || !slices.Equal(ids, c.ids) {
				t.Errorf("LeasePages interrupted by %v = %v, %v, want %v, %v", c.cause, ids, last, c.ids, c.want)
			}
		})
	}
}
