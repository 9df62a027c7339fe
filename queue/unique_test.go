package queue_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
)

var sameKey = queue.Unique("k")

// wantWaiting checks that a request with sameKey is merged into a job.
func wantWaiting(t *testing.T, q jobs, want string) {
	t.Helper()
	found, err := q.UniqueID(t.Context(), "k")
	if merged := enqueue(t, q, "merged", sameKey); merged != want || found != want {
		t.Errorf("Enqueue returned %s, and UniqueID %s, %v; want %s", merged, found, err, want)
	}
}

// lasts returns a function that notes each attempt, and takes its time.
func (d *diary) lasts(takes time.Duration) func(context.Context, *job) error {
	return func(ctx context.Context, j *job) error {
		defer time.Sleep(takes)
		return d.note(ctx, j)
	}
}

func TestUniqueMergesIntoWaitingJob(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		ctx := t.Context()
		q.Store = kv.SubStore(q.Store, "tenant/")
		id := enqueue(t, q, "first", sameKey, queue.Delay(time.Hour))
		wantWaiting(t, q, id)
		wantJob(t, q, id, queue.Delayed, queue.Info[string]{Value: "first", Due: time.Now().Add(time.Hour)})
		for _, delay := range []time.Duration{time.Hour, 0, 0, 1000 * time.Hour} {
			must(t, q.Reschedule(ctx, id, delay))
			wantWaiting(t, q, id)
		}
		must(t, q.Cancel(ctx, id))
		wantNoKeys(t, q)
		_, err := q.UniqueID(ctx, "k")
		wantNotFound(t, "UniqueID", err)

		_, err = q.Store.Update(ctx, func(tx *kv.Tx) error {
			_, first := q.EnqueueIn(tx, "a", sameKey)
			_, second := q.EnqueueIn(tx, "merged", sameKey)
			return errors.Join(first, second)
		})
		must(t, err)
		wantValues(t, q, queue.Ready, "a")
		enqueue(t, q, "b", queue.Unique("another key"))
		if n, err := q.Purge(ctx, queue.Ready); n != 2 || err != nil {
			t.Errorf("Purge returned %d, %v, want 2", n, err)
		}
		if _, err := q.Enqueue(ctx, "", queue.Unique("")); !errors.Is(err, kv.ErrInvalidArgument) {
			t.Errorf("Enqueue with an empty key returned %v", err)
		}
		wantNoKeys(t, q)
	})
}

func TestUniqueWithDedup(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		request := queue.Dedup("request", time.Hour)
		id := enqueue(t, q, "first", sameKey)
		merged := enqueue(t, q, "merged", sameKey, request)
		must(t, q.Cancel(t.Context(), id))
		if repeated := enqueue(t, q, "repeated", sameKey, request); merged != id || repeated != id {
			t.Errorf("IDs %s, %s and %s", id, merged, repeated)
		}
	})
}

func TestUniqueWaitsForRunningTwin(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		d := newDiary()
		stop := work(t, q, 2, d.lasts(70*time.Second))
		enqueue(t, q, "a", sameKey)
		time.Sleep(time.Second)
		id := enqueue(t, q, "b", sameKey)
		time.Sleep(time.Second)
		wantWaiting(t, q, id)
		enqueue(t, q, "other", queue.Unique("another key"))
		time.Sleep(70 * time.Second)

		// The end of a twin does not cut a delay short.
		id = enqueue(t, q, "c", sameKey)
		time.Sleep(30 * time.Second)
		must(t, q.Reschedule(t.Context(), id, 50*time.Second))
		time.Sleep(2 * time.Minute)
		stop()
		d.want(t, "a#1@0 other#1@2 b#1@70 c#1@152")
		wantNoKeys(t, q)
	})
}

func TestUniqueAfterFailures(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		q.MaxAttempts = 2
		q.OnFailure = func(queue.Failure) {}
		stop := work(t, q, 2, func(context.Context, *job) error { return queue.RetryAfter(5*time.Second, nil) })
		var ids []string
		for i := range int64(3) {
			id := enqueue(t, q, "fails", sameKey)
			wantCounts(t, q, queue.Counts{Delayed: 1, Dead: i})
			wantWaiting(t, q, id)
			wantCounts(t, q, queue.Counts{Dead: i + 1})
			ids = append(ids, id)
		}
		stop()
		if n, err := q.Store.Count(t.Context(), kv.Prefix("q/unique/")); n != 0 || err != nil {
			t.Errorf("dead letters have %d marks, %v", n, err)
		}
		must(t, q.Retry(t.Context(), ids[0]))
		wantWaiting(t, q, ids[0])
		must(t, q.Retry(t.Context(), ids[1]))
		must(t, q.Discard(t.Context(), ids[2]))
		d := newDiary()
		stop = work(t, q, 2, d.lasts(time.Second))
		wantCounts(t, q, queue.Counts{})
		stop()
		d.want(t, "fails#1@0 fails#1@1")
		wantNoKeys(t, q)
	})
}

func TestUniqueKeepsTurnAfterFinish(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		d := newDiary()
		enqueue(t, q, "a", sameKey)
		stop := work(t, q, 2, func(ctx context.Context, j *job) error {
			d.note(ctx, j)
			_, err := q.Store.Update(ctx, func(tx *kv.Tx) (err error) {
				if j.Value == "a" {
					_, err = q.EnqueueIn(tx, "b", sameKey)
				}
				return errors.Join(err, j.Finish(tx))
			})
			time.Sleep(5 * time.Second)
			return err
		})
		time.Sleep(11 * time.Second)
		stop()
		d.want(t, "a#1@0 b#1@5")
		wantNoKeys(t, q)
	})
}

func TestEnqueueInNoticesClaimOfTwin(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		first := enqueue(t, q, "a", sameKey)
		claim := sync.OnceFunc(func() {
			work(t, q, 1, untilStopped)
			wantCounts(t, q, queue.Counts{Running: 1})
		})
		var second string
		_, err := q.Store.Update(t.Context(), func(tx *kv.Tx) (err error) {
			second, err = q.EnqueueIn(tx, "b", sameKey)
			claim()
			return errors.Join(err, tx.Set("document", nil))
		})
		if second == first || err != nil {
			t.Errorf("the request was merged into a job that began before the commit, %v", err)
		}
	})
}

func TestUniqueAfterWorkerDies(t *testing.T) {
	for finishes, want := range map[bool]string{false: "b#1@2 a#2@12", true: "b#1@60"} {
		synctest.Test(t, func(t *testing.T) {
			db := replkvtest.Open(t)
			q := jobs{Store: db, Prefix: "q/", LeaseTTL: 2 * time.Second, Backoff: func(int) time.Duration { return 10 * time.Second }}
			conn := replkvtest.Client(t, db)
			process := q
			process.Store = conn
			enqueue(t, q, "a", sameKey)
			process.Work(t.Context(), 1, func(ctx context.Context, j *job) (err error) {
				if finishes {
					_, err = conn.Update(ctx, j.Finish)
				}
				return errors.Join(err, conn.Close())
			})
			d := newDiary()
			enqueue(t, q, "b", sameKey)
			stop := work(t, q, 2, d.note)
			time.Sleep(70 * time.Second)
			stop()
			d.want(t, want)
			wantNoKeys(t, q)
		})
	}
}

// onFullStore returns a queue whose store has become full after prepare. A worker has no lease
// there, and may only replace keys.
func onFullStore(t *testing.T, prepare func(jobs)) jobs {
	var quota int64
	c := replkvtest.NewCluster(t, 1, replkvtest.WithConfig(func(_ int, c *replkv.Config) { c.QuotaBytes = quota }))
	q := jobs{Store: c.DB(0), Prefix: "q/", OnFailure: func(queue.Failure) {}}
	prepare(q)
	quota = 1 << 20
	for i := range 4 {
		other := make([]byte, quota/2)
		rand.Read(other)
		_, err := c.DB(0).Set(t.Context(), fmt.Sprint(i), other)
		must(t, err)
	}
	c.Stop(0)
	c.Restart(0)
	time.Sleep(5 * time.Second)
	q.Store = c.Client()
	return q
}

// A claim without a lease delays the job by 10 minutes too.
func TestPauseAsLongAsClaimWithoutLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := onFullStore(t, func(q jobs) { enqueue(t, q, "a") })
		d := newDiary()
		stop := work(t, q, 1, func(ctx context.Context, j *job) error {
			d.note(ctx, j)
			return queue.Postpone(10 * time.Minute)
		})
		time.Sleep(10 * time.Second)
		stop()
		d.want(t, "a#1@0")
	})
}

// enqueueTwins returns a function that leaves two jobs with one key ready.
func enqueueTwins(t *testing.T) func(jobs) {
	return func(q jobs) {
		defer work(t, q, 1, untilStopped)()
		enqueue(t, q, "twin", sameKey)
		wantCounts(t, q, queue.Counts{Running: 1})
		enqueue(t, q, "twin", sameKey)
	}
}

func TestUniqueOnFullStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := onFullStore(t, enqueueTwins(t))
		d := newDiary()
		var failed atomic.Bool
		stop := work(t, q, 2, func(ctx context.Context, j *job) error {
			d.lasts(10*time.Second)(ctx, j)
			if !failed.Swap(true) {
				return queue.RetryAfter(time.Second, errors.New(strings.Repeat("long ", 100)))
			}
			return nil
		})
		time.Sleep(25 * time.Second)
		if _, err := q.Enqueue(t.Context(), "needs room", sameKey); !errors.Is(err, kv.ErrQuota) {
			t.Errorf("Enqueue while the last job runs returned %v, want ErrQuota", err)
		}
		time.Sleep(10 * time.Second)
		stop()
		d.want(t, "twin#1@0 twin#1@10 twin#2@20")
		wantNoKeys(t, q)
	})
}

// Older releases delete jobs, and leave their marks.
func TestStaleMarksAreDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		db := replkvtest.NewCluster(t, 1, replkvtest.WithConfig(func(_ int, c *replkv.Config) { c.MaxTxnOps = 20 })).DB(0)
		q := jobs{Store: db, Prefix: "q/"}
		for i := range 100 {
			enqueue(t, q, "", queue.Unique(fmt.Sprint(i)))
		}
		gone := enqueue(t, q, "", sameKey)
		for _, prefix := range []string{"q/values/", "q/waiting/"} {
			_, err := kv.ClearRange(ctx, db, kv.Prefix(prefix))
			must(t, err)
		}
		if enqueue(t, q, "", sameKey) == gone {
			t.Error("the request was merged into a job that is gone")
		}
		stop := work(t, q, 1, newDiary().note)
		for range 17 {
			wantCounts(t, q, queue.Counts{})
			enqueue(t, q, "", sameKey)
		}
		wantCounts(t, q, queue.Counts{})
		stop()
		wantNoKeys(t, q)
	})
}

func TestUniqueJobIsFoundWithoutSearch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &watched{Store: replkvtest.Open(t)}
		q := jobs{Store: s, Prefix: "q/"}
		crowd(t, q, 50)
		must(t, q.Cancel(t.Context(), enqueue(t, q, "", sameKey, queue.Delay(48*time.Hour))))
		if rows := s.rows.Load(); rows != 1 {
			t.Errorf("Cancel has scanned %d rows, want 1", rows)
		}
	})
}

func TestChangesNeedNoRightToMarks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		owner := jobs{Store: replkvtest.Open(t), Prefix: "q/", OnFailure: func(queue.Failure) {}}
		id := enqueue(t, owner, "a", sameKey)
		stop := work(t, owner, 1, func(context.Context, *job) error { return queue.ErrPermanent })
		wantCounts(t, owner, queue.Counts{Dead: 1})
		stop()
		denied := func(key string) error {
			if strings.HasPrefix(key, "q/unique/") {
				return kv.ErrPermissionDenied
			}
			return nil
		}
		q := owner
		q.Store = &watched{Store: owner.Store, read: denied, write: func(op kv.Op) error {
			key, _, _ := op.Range.Bounds()
			return denied(key)
		}}
		must(t, q.Retry(ctx, id))
		must(t, q.Reschedule(ctx, id, time.Hour))
		must(t, q.Cancel(ctx, id))
		wantNoKeys(t, owner)
	})
}

// TestUniqueUnderLoad changes documents while their jobs fail, put themselves off, are retried and
// are moved, and workers come and go.
func TestUniqueUnderLoad(t *testing.T) {
	sweep.Heavy(t)
	for i := range sweep.Size(1, 30) {
		seed := sweep.Seed() + uint64(i)
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { synctest.Test(t, func(t *testing.T) { uniqueUnderLoad(t, seed) }) })
	}
}

func uniqueUnderLoad(t *testing.T, seed uint64) {
	type document struct{ running, changed, indexed atomic.Int64 }
	ctx := t.Context()
	c := replkvtest.NewCluster(t, 3)
	stores := []kv.Store{c.DB(0), c.DB(1), c.Client()}
	at := func(i int) jobs {
		return jobs{Store: stores[i], Prefix: "q/", MaxAttempts: 2, Backoff: noBackoff, OnFailure: func(queue.Failure) {}}
	}
	documents := map[string]*document{"0": {}, "1": {}, "2": {}}
	var attempts atomic.Uint64
	start := func(q jobs) func() {
		return work(t, q, 3, func(ctx context.Context, j *job) error {
			doc := documents[j.Value]
			defer doc.running.Add(-1)
			if doc.running.Add(1) > 1 {
				t.Errorf("two jobs run for document %s", j.Value)
			}
			version := doc.changed.Load()
			rng := mathrand.New(mathrand.NewPCG(seed, attempts.Add(1)))
			defer time.Sleep(time.Duration(rng.IntN(200)) * time.Millisecond)
			switch rng.IntN(5) {
			case 0:
				return errors.New("fails")
			case 1:
				return queue.Postpone(0)
			case 2:
				if _, err := q.Store.Update(ctx, j.Finish); err != nil {
					return err
				}
			}
			doc.indexed.Store(version)
			return nil
		})
	}
	retryAll := func() {
		for dead, err := range at(0).DeadLetters(ctx) {
			must(t, err)
			must(t, at(0).Retry(ctx, dead.ID))
		}
	}
	stops := []func(){start(at(0)), start(at(1)), start(at(2))}
	rng := mathrand.New(mathrand.NewPCG(seed, 0))
	for range 300 {
		i := rng.IntN(3)
		key := fmt.Sprint(rng.IntN(3))
		documents[key].changed.Add(1)
		id := enqueue(t, at(i), key, queue.Unique(key))
		switch rng.IntN(20) {
		case 0:
			stops[i]()
			stops[i] = start(at(i))
		case 1:
			retryAll()
		case 2:
			if err := at(i).Reschedule(ctx, id, 0); err != nil {
				wantNotFound(t, "Reschedule", err)
			}
		}
		time.Sleep(time.Duration(rng.IntN(40)) * time.Millisecond)
	}
	for began := time.Now(); ; time.Sleep(time.Second) {
		retryAll()
		if n, err := at(0).Counts(ctx); n == (queue.Counts{}) && err == nil {
			break
		} else if time.Since(began) > 90*time.Second {
			t.Fatalf("%+v are left, %v", n, err)
		}
	}
	for _, stop := range stops {
		stop()
	}
	for key, doc := range documents {
		if doc.indexed.Load() != doc.changed.Load() {
			t.Errorf("document %s has version %d, and the index has %d", key, doc.changed.Load(), doc.indexed.Load())
		}
	}
	wantNoKeys(t, at(0))
}

func TestPurgeDeletesMarksInSmallTransactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.NewCluster(t, 1, replkvtest.WithConfig(func(_ int, c *replkv.Config) { c.MaxTxnOps = 20 })).DB(0)
		q := jobs{Store: db, Prefix: "q/"}
		for i := range 16 {
			enqueue(t, q, "", queue.Unique(fmt.Sprint(i)))
		}
		if n, err := q.Purge(t.Context(), queue.Ready); n != 16 || err != nil {
			t.Errorf("Purge returned %d, %v, want 16", n, err)
		}
		wantNoKeys(t, q)
	})
}

func TestPurgeDeletesTurnOfClaimWithoutLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := onFullStore(t, enqueueTwins(t))
		defer work(t, q, 2, untilStopped)()
		wantCounts(t, q, queue.Counts{Delayed: 2})
		_, err := q.Purge(t.Context(), queue.Delayed)
		must(t, err)
		wantNoKeys(t, q)
	})
}
