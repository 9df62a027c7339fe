package queue_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
)

type (
	jobs = queue.Queue[string]
	job  = queue.Job[string]
)

// onBoth runs a test with a fake clock, on an embedded store and on a client.
func onBoth(t *testing.T, test func(*testing.T, jobs)) {
	for _, kind := range []string{"DB", "client"} {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db := replkvtest.Open(t)
				q := jobs{Store: db, Prefix: "q/"}
				if kind == "client" {
					q.Store = replkvtest.Client(t, db)
				}
				test(t, q)
			})
		})
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func enqueue(t *testing.T, q jobs, value string, opts ...queue.Option) string {
	t.Helper()
	id, err := q.Enqueue(t.Context(), value, opts...)
	must(t, err)
	return id
}

// work starts a worker, and returns a function that stops it. The test's end also does.
func work(t *testing.T, q jobs, n int, do func(context.Context, *job) error) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := q.Work(ctx, n, do); !errors.Is(err, context.Canceled) {
			t.Errorf("Work: %v", err)
		}
	})
	t.Cleanup(wg.Wait)
	return func() { cancel(); wg.Wait() }
}

// wantCounts lets time pass until the queue has these counts.
func wantCounts(t *testing.T, q jobs, want queue.Counts) {
	t.Helper()
	for start := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		got, err := q.Counts(t.Context())
		if got == want && err == nil {
			return
		}
		if time.Since(start) > time.Minute {
			t.Fatalf("%+v, %v, want %+v", got, err, want)
		}
	}
}

func wantNoKeys(t *testing.T, q jobs) {
	t.Helper()
	for item, err := range q.Store.Scan(t.Context(), kv.Prefix(q.Prefix)) {
		t.Errorf("key %q is left, %v", item.Key, err)
	}
}

// diary records the attempts, each with the whole seconds since the diary began.
type diary struct {
	mu    sync.Mutex
	start time.Time
	lines []string
}

func newDiary() *diary { return &diary{start: time.Now()} }

func (d *diary) note(_ context.Context, j *job) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lines = append(d.lines, fmt.Sprintf("%s#%d@%d", j.Value, j.Attempt, time.Since(d.start)/time.Second))
	return nil
}

func (d *diary) want(t *testing.T, want string) {
	t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	if got := strings.Join(d.lines, " "); got != want {
		t.Errorf("attempts %q, want %q", got, want)
	}
}

func TestOrderAndDelay(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		d := newDiary()
		enqueue(t, q, "late", queue.Delay(5*time.Second))
		enqueue(t, q, "due", queue.Delay(time.Millisecond))
		for _, v := range []string{"c", "a", "b"} {
			enqueue(t, q, v)
		}
		wantCounts(t, q, queue.Counts{Ready: 4, Delayed: 1})
		enqueue(t, q, "d")
		stop := work(t, q, 1, d.note)
		time.Sleep(time.Second)
		enqueue(t, q, "soon", queue.Delay(2*time.Second))
		enqueue(t, q, "wakes")
		wantCounts(t, q, queue.Counts{})
		stop()
		d.want(t, "c#1@0 a#1@0 b#1@0 due#1@0 d#1@0 wakes#1@1 soon#1@3 late#1@5")
		wantNoKeys(t, q)
	})
}

func TestDedup(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		d, once := newDiary(), queue.Dedup("k", 5*time.Second)
		first := enqueue(t, q, "first", once)
		waiting := enqueue(t, q, "waiting", once)
		stop := work(t, q, 1, d.note)
		time.Sleep(4 * time.Second)
		if finished := enqueue(t, q, "finished", once); waiting != first || finished != first {
			t.Errorf("IDs %s, %s and %s", first, waiting, finished)
		}
		time.Sleep(3 * time.Second)
		enqueue(t, q, "again", once)
		time.Sleep(7 * time.Second)
		stop()
		d.want(t, "first#1@0 again#1@7")
		wantNoKeys(t, q)
	})
}

func TestFailures(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		ctx, d := t.Context(), newDiary()
		q.MaxAttempts, q.Backoff = 3, func(attempt int) time.Duration { return time.Duration(2*attempt) * time.Second }
		for _, v := range []string{"error", "panic", "exit", "permanent"} {
			enqueue(t, q, v)
		}
		_, err := queue.Queue[int]{Store: q.Store, Prefix: q.Prefix}.Enqueue(ctx, 7)
		must(t, err)
		deleted := enqueue(t, q, "deleted")
		_, err = q.Store.Delete(ctx, "q/values/"+deleted)
		must(t, err)
		var mended atomic.Bool
		stop := work(t, q, 1, func(ctx context.Context, j *job) error {
			if (j.LastError == "") != (j.Attempt == 1) {
				t.Errorf("job = %+v, want LastError to be empty on the first attempt and set on later ones", j)
			}
			switch j.Value {
			case "panic":
				panic("boom")
			case "exit":
				runtime.Goexit()
			case "permanent":
				return fmt.Errorf("no such address: %w", queue.ErrPermanent)
			}
			if d.note(ctx, j); mended.Load() {
				return nil
			}
			return errors.New(strings.Repeat("long", 300_000))
		})
		wantCounts(t, q, queue.Counts{Dead: 6})
		mended.Store(true)
		var got []string
		for dead, err := range q.DeadLetters(ctx) {
			must(t, err)
			got = append(got, fmt.Sprintf("%s %d %.11s %v", dead.Value, dead.Attempts, dead.LastError, dead.Err != nil))
			if dead.Value == "error" {
				must(t, q.Retry(ctx, dead.ID))
			} else {
				must(t, q.Discard(ctx, dead.ID))
			}
			for _, err := range []error{q.Retry(ctx, dead.ID), q.Discard(ctx, dead.ID), q.Discard(ctx, "")} {
				if !errors.Is(err, kv.ErrNotFound) {
					t.Errorf("a second time: %v", err)
				}
			}
		}
		want := []string{" 1 the job's v true", " 3 replkv: Dec true", "error 3 longlonglon false", "exit 3 the job's g false", "panic 3 panic: boom false", "permanent 1 no such add false"}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("dead letters %q, want %q", got, want)
		}
		wantCounts(t, q, queue.Counts{})
		stop()
		d.want(t, "error#1@0 error#2@2 error#3@6 error#1@6")
		wantNoKeys(t, q)
	})
}

func TestDefaultBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := jobs{Store: replkvtest.Open(t), Prefix: "q/"}
		enqueue(t, q, "fails")
		var last time.Time
		work(t, q, 1, func(_ context.Context, j *job) error {
			if pause, least := time.Since(last), time.Second<<j.Attempt/4; j.Attempt > 1 && (pause < least || pause > least*3/2) {
				t.Errorf("pause of %v before attempt %d", pause, j.Attempt)
			}
			last = time.Now()
			return errors.New("fails")
		})
		time.Sleep(11 * time.Minute)
		wantCounts(t, q, queue.Counts{Dead: 1})
		for dead, err := range q.DeadLetters(t.Context()) {
			if dead.Attempts != 10 || err != nil {
				t.Errorf("dead letter = %+v, %v, want 10 attempts", dead, err)
			}
		}
	})
}

// TestTransactions enqueues and finishes within Updates, which fail at first.
func TestTransactions(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		d, abort := newDiary(), errors.New("abort")
		for _, result := range []error{abort, nil} {
			_, err := q.Store.Update(t.Context(), func(tx *kv.Tx) error {
				_, err := q.EnqueueIn(tx, fmt.Sprint(result), queue.Dedup("k", time.Hour))
				must(t, err)
				_, err = q.EnqueueIn(tx, "duplicate", queue.Dedup("k", time.Hour))
				return errors.Join(err, result)
			})
			if !errors.Is(err, result) {
				t.Fatal(err)
			}
		}
		work(t, q, 1, func(ctx context.Context, j *job) error {
			d.note(ctx, j)
			_, err := q.Store.Update(ctx, func(tx *kv.Tx) error {
				return errors.Join(j.Finish(tx), []error{abort, nil}[j.Attempt-1])
			})
			if err == nil {
				if _, err := q.Store.Update(ctx, j.Finish); !errors.Is(err, queue.ErrLost) {
					t.Errorf("finishing twice: %v", err)
				}
			}
			return abort // has no effect after Finish
		})
		wantCounts(t, q, queue.Counts{})
		time.Sleep(5 * time.Second)
		d.want(t, "<nil>#1@0 <nil>#2@1")
	})
}

// TestStop also shows that a job may run for longer than the lease, and that n limits the jobs.
func TestStop(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		q.MaxAttempts, q.LeaseTTL = 1, time.Second
		for _, v := range []string{"interrupted", "completed", "waiting"} {
			enqueue(t, q, v)
		}
		stop := work(t, q, 2, func(ctx context.Context, j *job) error {
			if <-ctx.Done(); j.Value == "completed" {
				return nil
			}
			return ctx.Err()
		})
		time.Sleep(5 * time.Second)
		wantCounts(t, q, queue.Counts{Ready: 1, Running: 2})
		stop()
		d := newDiary()
		work(t, q, 1, d.note)
		wantCounts(t, q, queue.Counts{})
		d.want(t, "waiting#1@0 interrupted#1@0")
	})
}

// TestStalledWorker cuts off a worker that goes on with its job, and tries to finish it too late.
func TestStalledWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := replkvtest.NewCluster(t, 3)
		leader := c.Leader()
		q := jobs{Store: c.DB(leader), Prefix: "q/", LeaseTTL: 2 * time.Second}
		stalled := q
		taken := make(chan struct{})
		late := make(chan error)
		stalled.Store = c.DB((leader + 1) % 3)
		enqueue(t, q, "job")
		work(t, stalled, 1, func(ctx context.Context, j *job) error {
			<-ctx.Done()
			<-taken
			_, err := q.Store.Update(t.Context(), j.Finish)
			late <- err
			return nil
		})
		wantCounts(t, q, queue.Counts{Running: 1})
		c.Partition([]int{(leader + 1) % 3}, []int{leader, (leader + 2) % 3})
		work(t, q, 1, func(_ context.Context, j *job) error {
			close(taken)
			if err := <-late; !errors.Is(err, queue.ErrLost) || j.Attempt != 2 {
				t.Errorf("attempt %d; the stalled one got %v", j.Attempt, err)
			}
			return nil
		})
		wantCounts(t, q, queue.Counts{})
		c.Heal()
	})
}

// intercepted passes each Txn to a function.
type intercepted struct {
	concurrency.Store
	txn func(context.Context, kv.Txn) (kv.TxnResult, error)
}

func (s intercepted) Txn(ctx context.Context, t kv.Txn) (kv.TxnResult, error) { return s.txn(ctx, t) }

// TestLostAnswers makes the outcome of a worker's transaction unknown, each in turn. The
// transaction is applied either immediately, or just before a later one. Each job must still run
// exactly once.
func TestLostAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		for lost := 1; lost <= 5; lost++ {
			for late := range 3 {
				q, d := jobs{Store: db, Prefix: "q/"}, newDiary()
				enqueue(t, q, "a")
				enqueue(t, q, "b")
				var mu sync.Mutex
				var held kv.Txn
				calls := 0
				q.Store = intercepted{db, func(ctx context.Context, txn kv.Txn) (kv.TxnResult, error) {
					mu.Lock()
					defer mu.Unlock()
					if calls++; calls == lost {
						held = txn
					}
					if calls == lost+late {
						if _, err := db.Txn(ctx, held); err != nil {
							t.Error(err)
						}
					}
					if calls == lost {
						return kv.TxnResult{}, &kv.Error{Err: context.DeadlineExceeded}
					}
					return db.Txn(ctx, txn)
				}}
				stop := work(t, q, 1, d.note)
				wantCounts(t, q, queue.Counts{})
				stop()
				d.want(t, "a#1@0 b#1@0")
			}
		}
	})
}

func TestRevokedLease(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		d := newDiary()
		work(t, q, 1, d.note)
		time.Sleep(time.Second)
		leases, err := q.Store.Leases(t.Context())
		must(t, errors.Join(err, q.Store.Revoke(t.Context(), leases[0].ID)))
		enqueue(t, q, "a")
		wantCounts(t, q, queue.Counts{})
		d.want(t, "a#1@1")
	})
}

func TestLowLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.NewCluster(t, 1, replkvtest.WithConfig(func(_ int, c *replkv.Config) { c.MaxTxnOps = 20 })).DB(0)
		q := jobs{Store: db, Prefix: "q/"}
		for range 30 {
			enqueue(t, q, "")
		}
		work(t, q, 30, newDiary().note)
		wantCounts(t, q, queue.Counts{})
	})
}

func TestBadInput(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		ctx, do := t.Context(), newDiary().note
		want := func(err, want error) {
			t.Helper()
			if !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		}
		for _, bad := range []jobs{{Store: q.Store}, {Store: q.Store, Prefix: "q/", MaxAttempts: -1}, {Store: q.Store, Prefix: "q/", LeaseTTL: 5}} {
			_, err := bad.Enqueue(ctx, "")
			want(err, kv.ErrInvalidArgument)
			want(bad.Work(ctx, 1, do), kv.ErrInvalidArgument)
		}
		for _, opt := range []queue.Option{queue.Dedup("", time.Hour), queue.Dedup("k", 0)} {
			_, err := q.Enqueue(ctx, "", opt)
			want(err, kv.ErrInvalidArgument)
		}
		_, err := q.Enqueue(ctx, strings.Repeat("x", 2<<20))
		want(err, kv.ErrTooLarge)
		_, err = q.Store.Update(ctx, new(job).Finish)
		want(err, kv.ErrInvalidArgument)
		want(q.Work(ctx, 0, do), kv.ErrInvalidArgument)
		wantNoKeys(t, q)

		_, err = q.Store.Set(ctx, "q/waiting/ready/foreign", nil)
		must(t, err)
		want(q.Work(ctx, 1, do), kv.ErrCorrupt)
		_, err = q.Store.Delete(ctx, "q/waiting/ready/foreign")
		must(t, err)
		time.AfterFunc(time.Second, func() { q.Store.(interface{ Close() error }).Close() })
		want(q.Work(ctx, 1, do), kv.ErrClosed)
	})
}
