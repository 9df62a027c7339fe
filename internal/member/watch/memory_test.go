package watch

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
)

func liveHeap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// counted counts the reads of the history, and the changes that they return.
type counted struct {
	*store.Store
	reads, changes atomic.Int64
}

func (s *counted) Changes(q store.ChangesQuery) (store.ChangesPage, error) {
	page, err := s.Store.Changes(q)
	s.reads.Add(1)
	s.changes.Add(int64(len(page.Changes)))
	return page, err
}

// crowd starts watchers after a revision that need a second for each change, and checks that each
// gets all changes up to last. It returns when all have their first.
func crowd(t *testing.T, ctx context.Context, hub *Hub, n int, o Options, last kv.Revision) *sync.WaitGroup {
	var all sync.WaitGroup
	for range n {
		all.Go(func() {
			at := o.After
			err := hub.Watch(ctx, context.Background(), o, func(c kv.Change) bool {
				time.Sleep(time.Second)
				if at++; c.Revision != at || len(c.Events) == 0 || c.Events[0].Item.ModRevision != at {
					t.Errorf("got revision %d with %d events, want revision %d", c.Revision, len(c.Events), at)
					return false
				}
				return at < last
			})
			if err != nil && ctx.Err() == nil {
				t.Error(err)
			}
		})
	}
	synctest.Wait()
	return &all
}

// TestMemoryOfWatchersBehind resumes many slow watchers. Beyond the limit for all pages, each may
// only cost its goroutine and bookkeeping.
func TestMemoryOfWatchersBehind(t *testing.T) {
	sweep.Alone(t, "measures the heap of the whole process")
	const watchers, limit, each = 300, 1 << 20, 6 << 10
	for _, c := range []struct {
		name                 string
		changes, keys, value int
		shared               bool
	}{
		{"small values", 120, 1, 500, false},
		{"empty values, far behind", 1000, 1, 0, false},
		{"large values", 3, 1, 200_000, true},
		{"large revisions", 3, 500, 10, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, Limits{BacklogBytes: limit})
				o, last := Options{Range: kv.Prefix("k"), Shared: c.shared}, kv.Revision(0)
				o.After = w.s.State().Revision
				for range c.changes {
					var txn kv.Txn
					for i := range c.keys {
						txn.Then = append(txn.Then, kv.SetOp(fmt.Sprint("k", i), make([]byte, c.value)))
					}
					last = w.apply(session, &command.Op{Kind: command.Txn, Txn: &txn})
				}
				ctx, cancel := context.WithCancel(t.Context())
				before := liveHeap()
				all := crowd(t, ctx, w.hub, watchers, o, last)
				if grown := liveHeap() - before; grown > 2*limit+watchers*each {
					t.Errorf("%d watchers take %d KiB", watchers, grown>>10)
				}
				cancel()
				all.Wait()
			})
		})
	}
}

// TestCostOfDroppedPages lets slow watchers take each other's space all the time. They must miss
// nothing, and must not read a whole page for each change. A watcher that reads promptly must not
// notice them.
func TestCostOfDroppedPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const watchers, changes = 40, 200
		w := newWorld(t, Limits{})
		o, last := Options{Range: kv.Prefix("k")}, kv.Revision(0)
		o.After = w.s.State().Revision
		for range changes {
			last = w.set("k", strings.Repeat("v", 500))
		}
		src := &counted{Store: w.s}
		hub := NewHub(src, Limits{BacklogBytes: 100 << 10})
		all := crowd(t, t.Context(), hub, watchers, o, last)

		began, before := time.Now(), src.reads.Load()
		if err := hub.Watch(t.Context(), w.ctx, o, func(c kv.Change) bool { return c.Revision < last }); err != nil {
			t.Fatal(err)
		}
		if took, reads := time.Since(began), src.reads.Load()-before; took > 0 || reads != 2 {
			t.Errorf("the prompt watcher needed %v and %d reads for two pages", took, reads)
		}

		all.Wait()
		if n := src.changes.Load(); n > 4*watchers*changes {
			t.Errorf("%d changes were read to deliver %d", n, watchers*changes)
		}
	})
}

// TestLendsOnlyEqualChanges gives the same revision to two watchers whose events have the same
// size, but differ.
func TestLendsOnlyEqualChanges(t *testing.T) {
	var l loans
	change := func(fill string) kv.Change {
		return kv.Change{Revision: 5, Events: []kv.Event{{Item: kv.Item{Key: "k", Value: []byte(strings.Repeat(fill, minLent))}}}}
	}
	first := change("a")
	same := change("a")
	other := change("b")
	taken := []*loan{l.take(&first), l.take(&same), l.take(&other)}
	if &same.Events[0] != &first.Events[0] || other.Events[0].Item.Value[0] != 'b' {
		t.Error("only the equal changes must share their events")
	}
	for _, one := range taken {
		l.end(one)
	}
	if len(l.of) > 0 {
		t.Errorf("%d changes are still held", len(l.of))
	}
}
