package queue_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
)

func values(t *testing.T, q jobs, s queue.State) (all []string) {
	t.Helper()
	for j, err := range q.Jobs(t.Context(), s) {
		must(t, errors.Join(err, j.Err))
		all = append(all, j.Value)
	}
	return all
}

func wantValues(t *testing.T, q jobs, s queue.State, want ...string) {
	t.Helper()
	if got := values(t, q, s); !slices.Equal(got, want) {
		t.Errorf("%s are %q, want %q", s, got, want)
	}
}

func TestDrain(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		q.Drain = time.Minute
		var mu sync.Mutex
		var log []string
		do := func(ctx context.Context, j *job) error {
			d, _ := time.ParseDuration(j.Value)
			select {
			case <-time.After(d):
			case <-ctx.Done():
				time.Sleep(30 * time.Second) // longer than the lease
			}
			mu.Lock()
			defer mu.Unlock()
			log = append(log, fmt.Sprint(j.Value, " ", j.Attempt, " ", ctx.Err() != nil))
			return ctx.Err()
		}
		enqueue(t, q, "50s")
		enqueue(t, q, "2m")
		stop := work(t, q, 3, do)
		time.Sleep(time.Second)
		enqueue(t, q, "1s", queue.Delay(10*time.Second))
		stop()
		wantValues(t, q, queue.Ready, "1s", "2m")
		if want := []string{"50s 1 false", "2m 1 true"}; !slices.Equal(log, want) {
			t.Errorf("got %q, want %q", log, want)
		}
	})
}

func TestStuckJobIdlesNoOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		q, release := jobs{Store: db, Prefix: "q/", MaxAttempts: 1}, make(chan struct{})
		defer close(release)
		var running, most atomic.Int32
		work(t, q, 2, func(_ context.Context, j *job) error {
			most.Store(max(most.Load(), running.Add(1)))
			defer running.Add(-1)
			if time.Sleep(time.Second); j.Value == "stuck" {
				<-release
			}
			return nil
		})
		enqueue(t, q, "stuck")
		time.Sleep(time.Second)
		leases, err := db.Leases(t.Context())
		must(t, errors.Join(err, db.Revoke(t.Context(), leases[0].ID)))
		for range 3 {
			enqueue(t, q, "quick")
		}
		time.Sleep(30 * time.Second)
		wantValues(t, q, queue.Ready)
		if wantValues(t, q, queue.Dead, "stuck"); most.Load() != 2 {
			t.Errorf("%d jobs ran at once", most.Load())
		}
	})
}

type nilError struct{ text string }

func (e *nilError) Error() string { return e.text }

func TestNothingEndsWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.NewCluster(t, 1, replkvtest.WithConfig(func(_ int, c *replkv.Config) { c.MaxValueBytes = 1024 })).DB(0)
		failures := make(chan queue.Failure, 100)
		q := jobs{Store: db, Prefix: "q/", MaxAttempts: 2, Backoff: func(int) time.Duration { panic("backoff") },
			OnFailure: func(f queue.Failure) { failures <- f; panic("hook") }}
		errs := map[string]error{"nil": (*nilError)(nil), "long": errors.New(strings.Repeat("\x00", 5000)), "closed": kv.ErrClosed, "later": queue.RetryAfter(time.Hour, nil)}
		for name := range errs {
			enqueue(t, q, name)
		}
		work(t, q, 1, func(_ context.Context, j *job) error { return errs[j.Value] })
		time.Sleep(time.Minute)
		wantValues(t, q, queue.Delayed, "later")
		dead := 0
		for range 7 {
			if f := <-failures; f.Err.Error() != "" && f.Dead && f.Attempt == 2 {
				dead++
			}
		}
		if dead != 3 || len(values(t, q, queue.Dead)) != 3 || len(failures) > 0 {
			t.Errorf("%d dead letters were reported, and %d more failures", dead, len(failures))
		}
	})
}

func TestWorkOffFullQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		quota := int64(0)
		c := replkvtest.NewCluster(t, 1, replkvtest.WithConfig(func(_ int, c *replkv.Config) { c.QuotaBytes = quota }))
		for _, value := range []string{"works", "fails once", "writes"} {
			enqueue(t, jobs{Store: c.DB(0), Prefix: "q/"}, value)
		}
		quota = 1 << 20
		for i := range 4 { // so that the quota stays exceeded
			other := make([]byte, quota/2)
			rand.Read(other)
			_, err := c.DB(0).Set(t.Context(), fmt.Sprint(i), other)
			must(t, err)
		}
		c.Stop(0)
		c.Restart(0)
		time.Sleep(5 * time.Second)
		q := jobs{Store: c.Client(), Prefix: "q/", MaxAttempts: 2}
		var done atomic.Int32
		do := func(ctx context.Context, j *job) (err error) {
			if err := q.Reschedule(ctx, j.ID, 0); ctx.Err() == nil && !errors.Is(err, kv.ErrNotFound) {
				t.Errorf("rescheduling a job that runs: %v", err)
			}
			if time.Sleep(20 * time.Second); j.Value == "writes" {
				_, err = q.Store.Set(ctx, "result", nil)
			} else if j.Value == "fails once" && j.Attempt == 1 {
				err = errors.New(strings.Repeat("long ", 100))
			} else {
				done.Add(1)
			}
			return err
		}
		stops := []func(){work(t, q, 2, do), work(t, q, 2, do)}
		time.Sleep(2 * time.Minute)
		for _, stop := range stops {
			stop()
		}
		if n, err := q.Counts(t.Context()); done.Load() != 2 || n.Ready+n.Delayed != 1 || n.Dead > 0 || err != nil {
			t.Errorf("%d jobs are done; left are %+v, %v", done.Load(), n, err)
		}
	})
}

// overloadedGrants refuses some grants, like a store that has no lease left.
type overloadedGrants struct {
	kv.Store
	refusals *atomic.Int64
}

func (s overloadedGrants) Grant(ctx context.Context, ttl time.Duration, opts ...kv.GrantOption) (kv.LeaseID, error) {
	if s.refusals.Add(-1) >= 0 {
		return 0, &kv.Error{Op: "Grant", Outcome: kv.OutcomeNotDone, Err: kv.ErrOverloaded}
	}
	return s.Store.Grant(ctx, ttl, opts...)
}

// TestWorkAtLimitOfLeases checks that a worker goes without a lease only while the store keeps
// refusing one.
func TestWorkAtLimitOfLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var refusals atomic.Int64
		q := jobs{Store: overloadedGrants{replkvtest.Open(t), &refusals}, Prefix: "q/"}
		leased := make(chan bool, 1)
		do := func(ctx context.Context, _ *job) error {
			n, err := q.Counts(ctx)
			leased <- n.Running == 1
			return err
		}
		runs := func(when string, want bool) {
			t.Helper()
			enqueue(t, q, when)
			select {
			case got := <-leased:
				if got != want {
					t.Errorf("%s: the worker has a lease: %v, want %v", when, got, want)
				}
			case <-time.After(time.Minute):
				t.Errorf("%s: the job has not run", when)
			}
			time.Sleep(time.Minute)
		}
		refusals.Store(3)
		stop := work(t, q, 1, do)
		runs("after a brief overload", true)
		stop()

		refusals.Store(1 << 40)
		defer work(t, q, 1, do)()
		runs("at the limit", false)
		refusals.Store(0)
		time.Sleep(time.Minute)
		runs("below the limit", true)
	})
}

func TestManageWaitingJobs(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		ctx := t.Context()
		q.Store = kv.SubStore(q.Store, "tenant/")
		a := enqueue(t, q, "a")
		b := enqueue(t, q, "b", queue.Delay(time.Hour))
		c := enqueue(t, q, "c", queue.Delay(time.Hour))
		must(t, errors.Join(q.Reschedule(ctx, a, 2*time.Hour), q.Reschedule(ctx, c, time.Hour), q.Reschedule(ctx, b, 0)))
		wantValues(t, q, queue.Delayed, "c", "a")
		must(t, q.Cancel(ctx, c))
		work(t, q, 1, func(ctx context.Context, _ *job) error { <-ctx.Done(); return ctx.Err() })
		time.Sleep(time.Second)
		wantValues(t, q, queue.Running, "b")
		for _, err := range []error{q.Cancel(ctx, b), q.Cancel(ctx, c), q.Reschedule(ctx, "", 0)} {
			if !errors.Is(err, kv.ErrNotFound) {
				t.Error(err)
			}
		}
		for range 70 {
			enqueue(t, q, "d")
		}
		for s, want := range map[queue.State]int64{queue.Ready: 70, queue.Delayed: 1, queue.Dead: 0, queue.Running: -1, "typo": -1} {
			if n, err := q.Purge(ctx, s); want >= 0 && (n != want || err != nil) || want < 0 && !errors.Is(err, kv.ErrInvalidArgument) {
				t.Errorf("purging %s: %d, %v", s, n, err)
			}
		}
		if n, err := q.Store.Count(ctx, kv.Prefix("q/values/")); n != 1 || err != nil {
			t.Errorf("%d values are left, %v", n, err)
		}
	})
}

func TestEvery(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		run := func(d time.Duration, want int) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), d)
			defer cancel()
			var wg sync.WaitGroup
			for range 3 {
				wg.Go(func() { q.Every(ctx, "tick", 10*time.Second, "tick") })
			}
			if wg.Wait(); len(values(t, q, queue.Ready)) != want {
				t.Errorf("%d jobs, want %d", len(values(t, q, queue.Ready)), want)
			}
		}
		run(25*time.Second, 3)
		run(time.Second, 3)
		time.Sleep(35 * time.Second)
		run(time.Second, 4)
		_, err := q.Store.Set(t.Context(), "q/every/tick", []byte("20990101T000000.000000000")) // by a clock that was wrong
		must(t, err)
		run(time.Second, 5)
	})
}

func TestEveryEndsWithItsStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, began := replkvtest.Open(t), time.Now()
		time.AfterFunc(time.Second, func() { db.Close() })
		if err := (jobs{Store: db, Prefix: "q/"}).Every(t.Context(), "a", time.Hour, ""); !errors.Is(err, kv.ErrClosed) || time.Since(began) > 2*time.Second {
			t.Errorf("Every on a store that closes returned %v after %v, want ErrClosed within 2s",
				err, time.Since(began))
		}
	})
}
