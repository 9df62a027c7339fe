package queue_test

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
)

// These tests copy earlier keys back into a queue that has moved on.

// saveKeys returns a function that writes back those of the queue's current keys that contain text. Like
// the command, it writes the turns last.
func saveKeys(t *testing.T, q jobs, text string) (restore func()) {
	var keys, turns kv.Txn
	for item, err := range q.Store.Scan(t.Context(), kv.Prefix(q.Prefix)) {
		must(t, err)
		set := kv.SetOp(item.Key, item.Value)
		set.Lease = item.Lease
		switch {
		case !strings.Contains(item.Key, text):
		case strings.Contains(item.Key, "turns/"):
			turns.Then = append(turns.Then, set)
		default:
			keys.Then = append(keys.Then, set)
		}
	}
	return func() {
		for _, txn := range []kv.Txn{keys, turns} {
			_, err := q.Store.Txn(t.Context(), txn)
			must(t, err)
		}
	}
}

// runExcept runs the job with this ID for half a second, and the others for a second. It returns their attempts.
func runExcept(t *testing.T, q jobs, id string) *diary {
	d := newDiary()
	stop := work(t, q, 4, func(ctx context.Context, j *job) error {
		if j.ID == id {
			time.Sleep(time.Second / 2)
			return nil
		}
		time.Sleep(time.Second)
		return d.note(ctx, j)
	})
	wantCounts(t, q, queue.Counts{})
	stop()
	wantNoKeys(t, q)
	return d
}

func TestSecondTurnIsNotPassedOn(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		first := fillGroup(t, q, "a", 4)[0]
		restore := saveKeys(t, q, first)
		must(t, q.Cancel(t.Context(), first))
		restore()
		runExcept(t, q, first).want(t, "a1#1@1 a2#1@2 a3#1@3")
	})
}

func TestTurnIsNotPassedToItsOwnJob(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		first := fillGroup(t, q, "a", 4)[0]
		restore := saveKeys(t, q, "")
		must(t, q.Cancel(t.Context(), first))
		restore()
		runExcept(t, q, first).want(t, "a1#1@1 a2#1@2 a3#1@3")
	})
}

func TestWorkerTakesUpItsRestoredJob(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		fillGroup(t, q, "a", 3)
		begun := make(chan string)
		work(t, q, 4, func(ctx context.Context, j *job) error {
			select {
			case begun <- j.Value:
			case <-ctx.Done():
			}
			return nil
		})
		wantCounts(t, q, queue.Counts{Running: 1, Delayed: 2})
		restore := saveKeys(t, q, "")
		wantAll := func() {
			t.Helper()
			start := time.Now()
			got := []string{<-begun, <-begun, <-begun}
			if took := time.Since(start); !slices.Equal(got, []string{"a0", "a1", "a2"}) || took > time.Second {
				t.Errorf("%q have run in %v, want the three jobs in order, at once", got, took)
			}
			wantCounts(t, q, queue.Counts{})
		}
		wantAll()
		must(t, q.Pause(t.Context()))
		restore()
		select {
		case value := <-begun:
			t.Fatalf("%s has run during the pause", value)
		case <-time.After(time.Second):
		}
		must(t, q.Resume(t.Context()))
		wantAll()
	})
}

// A copy with deletions removes the key of a worker that has begun since.
func TestWorkerCreatesItsKeyAgain(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		do, begun := hang()
		work(t, q, 1, do)
		time.Sleep(time.Second)
		_, err := q.Store.DeleteRange(t.Context(), kv.Prefix(q.Prefix))
		must(t, err)
		id := enqueue(t, q, "")
		a := <-begun
		must(t, q.Abort(t.Context(), id))
		wantLost(t, a.ctx)
	})
}

// A worker that passes a dead letter's turn on must not take the place from Retry for a copied one.
func TestRetryDuringHandOver(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		q.OnFailure = func(queue.Failure) {}
		id := fillGroup(t, q, "a", 2)[0]
		var retried atomic.Bool
		worker := q
		worker.Store = &watched{
			Store: q.Store,
			read: func(key string) error {
				if strings.Contains(key, "~G0") && !retried.Swap(true) {
					return q.Retry(t.Context(), id)
				}
				return nil
			},
		}
		d := newDiary()
		work(t, worker, 1, func(ctx context.Context, j *job) error {
			d.note(ctx, j)
			if !retried.Load() {
				return queue.ErrPermanent
			}
			return nil
		})
		wantCounts(t, q, queue.Counts{})
		d.want(t, "a0#1@0 a1#1@0 a0#1@0")
	})
}
