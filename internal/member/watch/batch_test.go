package watch

import (
	"context"
	"errors"
	"iter"
	"slices"
	"strings"
	"testing"

	"github.com/replkv/replkv/kv"
)

// batches is a watch that delivers one batch each time the test asks for one.
type batches struct {
	*world
	next func() ([]kv.Change, error, bool)
}

func (w *world) watchBatches(ctx context.Context, keys kv.Range, after kv.Revision) *batches {
	o := Options{Range: keys, Shared: true}
	o.After = after
	next, stop := iter.Pull2(func(yield func([]kv.Change, error) bool) {
		if err := w.hub.WatchBatches(ctx, w.ctx, o, func(c []kv.Change) bool { return yield(c, nil) }); err != nil {
			yield(nil, err)
		}
	})
	w.t.Cleanup(stop)
	return &batches{w, next}
}

// want checks the revisions of the next batch.
func (b *batches) want(revisions ...kv.Revision) {
	b.t.Helper()
	changes, err, _ := b.next()
	if got := revisionsOf(changes); err != nil || !slices.Equal(got, revisions) {
		b.t.Fatalf("got the revisions %v and the error %v, want %v", got, err, revisions)
	}
}

func revisionsOf(changes []kv.Change) (out []kv.Revision) {
	for _, c := range changes {
		out = append(out, c.Revision)
	}
	return out
}

// attach leaves the watch attached, and blocked in its caller. It needs a watch of the key "a".
func (b *batches) attach() {
	b.t.Helper()
	rev := make(chan kv.Revision, 1)
	go func() {
		b.attachedNow(1)
		rev <- b.set("a", "first")
	}()
	changes, err, _ := b.next()
	if want := <-rev; err != nil || len(changes) != 1 || changes[0].Revision != want {
		b.t.Fatalf("got %+v and %v, want revision %d", changes, err, want)
	}
}

// dealt waits until the hub has filled the queues up to rev.
func (w *world) dealt(rev kv.Revision) {
	w.t.Helper()
	w.wait("the hub", func() bool {
		w.hub.mu.Lock()
		defer w.hub.mu.Unlock()
		return w.hub.at >= rev
	})
}

// The last revision is outside the range, so no later change can push the batch out.
func TestBatchFromHistory(t *testing.T) {
	w := newWorld(t, Limits{})
	want := []kv.Revision{w.set("a", "1"), w.set("a", "2"), w.removeAll("a")}
	w.set("b", "")
	w.watchBatches(t.Context(), kv.Key("a"), 1).want(want...)
}

func TestBatchFromQueue(t *testing.T) {
	w := newWorld(t, Limits{})
	b := w.watchBatches(t.Context(), kv.Key("a"), 1)
	b.attach()
	want := []kv.Revision{w.set("a", "1"), w.set("a", "2"), w.removeAll("a")}
	w.dealt(w.set("b", ""))
	b.want(want...)
}

func TestBatchDoesNotWaitForNextPage(t *testing.T) {
	w := newWorld(t, Limits{PageEvents: 2})
	revs := []kv.Revision{w.set("a", "1"), w.set("a", "2"), w.set("a", "3")}
	b := w.watchBatches(t.Context(), kv.All(), 1)
	b.want(revs[:2]...)
	b.want(revs[2])
}

func TestLargeChangeIsAlone(t *testing.T) {
	w := newWorld(t, Limits{})
	revs := []kv.Revision{w.set("a", ""), w.set("a", strings.Repeat("v", maxBatchBytes)), w.set("a", ""), w.set("a", "")}
	b := w.watchBatches(t.Context(), kv.All(), 1)
	b.want(revs[0])
	b.want(revs[1])
	b.want(revs[2:]...)
}

func TestProgressReportIsAlone(t *testing.T) {
	w := newWorld(t, Limits{})
	var got [][]kv.Revision
	b := &batch{hub: w.hub}
	b.yield = func(changes []kv.Change) bool {
		got = append(got, revisionsOf(changes))
		return true
	}
	events := make([]kv.Event, 1)
	err := errors.Join(
		b.add(kv.Change{Revision: 2, Events: events}, nil),
		b.add(kv.Change{Revision: 3, Progress: true}, nil),
		b.add(kv.Change{Revision: 4, Events: events}, nil),
		b.flush(),
	)
	if want := [][]kv.Revision{{2}, {3}, {4}}; err != nil || !slices.EqualFunc(got, want, slices.Equal) {
		t.Errorf("got %v and %v, want %v", got, err, want)
	}
}

// When the first batch is full, the watcher has already taken the next change from its queue.
func TestBatchComesBeforeError(t *testing.T) {
	w := newWorld(t, Limits{})
	ctx, cancel := context.WithCancel(t.Context())
	b := w.watchBatches(ctx, kv.All(), 1)
	b.attach()
	half := strings.Repeat("v", maxBatchBytes/2)
	revs := []kv.Revision{w.set("a", half), w.set("a", half), w.set("a", half)}
	w.dealt(revs[2])
	b.want(revs[0])
	cancel()
	b.want(revs[1])
	if _, err, _ := b.next(); !errors.Is(err, context.Canceled) {
		t.Errorf("the watch has ended with %v", err)
	}
}

func TestWatchersDivideBudgetOfBatches(t *testing.T) {
	const watchers, budget = 16, 64 << 10
	w := newWorld(t, Limits{BacklogBytes: budget})
	for range 100 {
		w.set("a", "v")
	}
	var changes []kv.Change
	for range watchers {
		changes, _, _ = w.watchBatches(t.Context(), kv.All(), 1).next()
	}
	var size int64
	for i := range changes {
		size += sizeOf(&changes[i])
	}
	if len(changes) < 2 || size > budget/watchers {
		t.Errorf("the last watcher's batch has %d changes with %d bytes", len(changes), size)
	}
}
