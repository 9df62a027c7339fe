package queue_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
)

// link is a worker's connection. While it is cut, calls fail with its error.
type link struct {
	concurrency.Store
	broken atomic.Pointer[kv.Error]
}

func (l *link) cut(cause error) { l.broken.Store(&kv.Error{Outcome: kv.OutcomeNotDone, Err: cause}) }
func (l *link) mend()           { l.broken.Store(nil) }

func over[T any](l *link, call func() (T, error)) (zero T, _ error) {
	if err := l.broken.Load(); err != nil {
		return zero, err
	}
	return call()
}

func (l *link) Txn(ctx context.Context, t kv.Txn) (kv.TxnResult, error) {
	return over(l, func() (kv.TxnResult, error) { return l.Store.Txn(ctx, t) })
}

func (l *link) Update(ctx context.Context, fn func(*kv.Tx) error) (kv.Revision, error) {
	return over(l, func() (kv.Revision, error) { return l.Store.Update(ctx, fn) })
}

func (l *link) Grant(ctx context.Context, ttl time.Duration, opts ...kv.GrantOption) (kv.LeaseID, error) {
	return over(l, func() (kv.LeaseID, error) { return l.Store.Grant(ctx, ttl, opts...) })
}

func (l *link) KeepAliveOnce(ctx context.Context, id kv.LeaseID) (time.Duration, error) {
	return over(l, func() (time.Duration, error) { return l.Store.KeepAliveOnce(ctx, id) })
}

func (l *link) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	if err := l.broken.Load(); err != nil {
		return func(yield func(kv.Item, error) bool) { yield(kv.Item{}, err) }
	}
	return l.Store.Scan(ctx, r, opts...)
}

// throughOutage starts a worker on each store, with three jobs that have one attempt each. Each
// must succeed exactly once.
func throughOutage(t *testing.T, q jobs, stores []concurrency.Store, slow time.Duration, outage func()) {
	q.MaxAttempts = 1
	var succeeded atomic.Int32
	for _, store := range stores {
		for _, kind := range []string{"finishes", "stops", "ignores its context"} {
			enqueue(t, q, kind)
		}
		worker := q
		worker.Store = store
		work(t, worker, 3, func(ctx context.Context, j *job) error {
			switch j.Value {
			case "finishes":
				time.Sleep(5 * time.Second)
			case "ignores its context":
				time.Sleep(slow)
			case "stops":
				select {
				case <-time.After(30 * time.Second):
				case <-ctx.Done():
					return ctx.Err()
				}
			}
			if succeeded.Add(1); j.Attempt != 1 {
				t.Errorf("attempt %d of the job that %s", j.Attempt, j.Value)
			}
			return nil
		})
		time.Sleep(time.Second)
	}
	outage()
	time.Sleep(time.Minute)
	if wantCounts(t, q, queue.Counts{}); int(succeeded.Load()) != 3*len(stores) {
		t.Errorf("%d jobs have succeeded %d times", 3*len(stores), succeeded.Load())
	}
}

func TestResultsOutlastLostQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := replkvtest.NewCluster(t, 3)
		throughOutage(t, jobs{Store: c.DB(0), Prefix: "q/"}, []concurrency.Store{c.DB(1), c.Client()}, 80*time.Second, func() {
			c.Partition([]int{0}, []int{1}, []int{2})
			time.Sleep(25 * time.Second)
			c.Heal()
		})
	})
}

// The store is healthy, so the leases end. The workers do not return at the same moment.
func TestResultsOutlastLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		a, b := &link{Store: db}, &link{Store: db}
		throughOutage(t, jobs{Store: db, Prefix: "q/"}, []concurrency.Store{a, b}, 50*time.Second, func() {
			a.cut(kv.ErrNoLeader)
			b.cut(kv.ErrNoLeader)
			time.Sleep(40 * time.Second)
			a.mend()
			time.Sleep(5 * time.Second)
			b.mend()
		})
	})
}

// Drain is the time for jobs that run. It must not keep Work waiting for a cluster that has gone.
func TestStopDuringOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &link{Store: replkvtest.Open(t)}
		q := jobs{Store: l, Prefix: "q/", Drain: 5 * time.Minute}
		enqueue(t, q, "a")
		stop := work(t, q, 1, func(context.Context, *job) error { time.Sleep(2 * time.Second); return nil })
		time.Sleep(time.Second)
		l.cut(kv.ErrNoLeader)
		began := time.Now()
		if stop(); time.Since(began) > concurrency.DefaultTTL+10*time.Second {
			t.Errorf("Work took %v to stop", time.Since(began))
		}
	})
}

func TestRefusalsEndWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &link{Store: replkvtest.Open(t)}
		q := jobs{Store: l, Prefix: "q/"}
		for code, ends := range map[codes.Code]bool{codes.Unauthenticated: true, codes.PermissionDenied: true, codes.Unimplemented: true, codes.Internal: false} {
			cause := status.Error(code, "from a proxy")
			l.cut(cause)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			for _, err := range []error{q.Work(ctx, 1, newDiary().note), q.Every(ctx, "a", time.Hour, "")} {
				if errors.Is(err, cause) != ends {
					t.Errorf("Work or Every with code %v returned %v, want ended by that code = %v", code, err, ends)
				}
			}
			cancel()
		}
	})
}

func TestOnlyTheKillerBecomesDead(t *testing.T) {
	for attempts, wantDeaths := range map[int]int32{1: 2, 4: 4} {
		synctest.Test(t, func(t *testing.T) {
			db := replkvtest.Open(t)
			q := jobs{Store: db, Prefix: "q/", MaxAttempts: attempts, LeaseTTL: 2 * time.Second}
			for _, v := range []string{"good", "killer", "good", "good"} {
				enqueue(t, q, v)
			}
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			defer cancel()
			var deaths atomic.Int32
			for ctx.Err() == nil {
				process, conn := q, replkvtest.Client(t, db)
				process.Store = conn
				process.Work(ctx, 4, func(_ context.Context, j *job) error {
					if time.Sleep(time.Second); j.Value == "killer" {
						deaths.Add(1)
						return conn.Close()
					}
					time.Sleep(10 * time.Second)
					return nil
				})
			}
			wantCounts(t, q, queue.Counts{Dead: 1})
			if wantValues(t, q, queue.Dead, "killer"); deaths.Load() != wantDeaths {
				t.Errorf("%d deaths with %d attempts, want %d", deaths.Load(), attempts, wantDeaths)
			}
		})
	}
}

// TestSuspectAmongBusyWorkers shows that a job that must run alone and the other jobs do not starve
// each other.
func TestSuspectAmongBusyWorkers(t *testing.T) {
	for takes, runs := range map[time.Duration]bool{10 * time.Second: true, 100 * time.Second: true, time.Hour: false} {
		synctest.Test(t, func(t *testing.T) {
			q := jobs{Store: replkvtest.Open(t), Prefix: "q/"}
			var running, ran, others atomic.Int32
			work(t, q, 40, func(ctx context.Context, j *job) error {
				running.Add(1)
				defer running.Add(-1)
				d, _ := time.ParseDuration(j.Value)
				if j.ID == "SUSPECT" {
					time.Sleep(time.Minute)
					ran.Add(running.Load())
				}
				others.Add(1)
				select {
				case <-time.After(d):
				case <-ctx.Done():
				}
				return nil
			})
			for i := range 30 {
				enqueue(t, q, fmt.Sprint(takes), queue.Delay(time.Duration(i)*20*time.Second))
			}
			time.Sleep(time.Second)
			_, err := q.Store.Txn(t.Context(), kv.Txn{Then: []kv.Op{kv.SetOp("q/values/SUSPECT", []byte(`"0s"`)),
				kv.SetOp("q/waiting/ready/20000101T000000.000000000/SUSPECT", []byte(`{"attempts":2,"alone":true}`))}})
			must(t, err)
			time.Sleep(11 * time.Minute)
			if (ran.Load() == 1) != runs || others.Load() != 30+ran.Load() {
				t.Errorf("jobs of %v: %d have begun, and %d ran while the suspect did", takes, others.Load(), ran.Load())
			}
		})
	}
}

// A worker without a lease is replaced every few seconds, which is shorter than the other jobs take.
func TestSuspectRunsWithoutLease(t *testing.T) { suspectAtLimitOfLeases(t, false) }

func TestSuspectGetsLeaseAfterItsWait(t *testing.T) { suspectAtLimitOfLeases(t, true) }

func suspectAtLimitOfLeases(t *testing.T, recovers bool) {
	synctest.Test(t, func(t *testing.T) {
		var refusals atomic.Int64
		refusals.Store(1 << 40)
		q := jobs{
			Store:  overloadedGrants{replkvtest.Open(t), &refusals},
			Prefix: "q/",
		}
		fill(t, q, 100, 0)
		var running, neighbours atomic.Int32
		neighbours.Store(-1)
		work(t, q, 4, func(ctx context.Context, j *job) error {
			defer running.Add(-1)
			others := running.Add(1) - 1
			if j.ID == "SUSPECT" {
				neighbours.Store(others)
				if n, err := q.Counts(ctx); (n.Running == 1) != recovers || err != nil {
					t.Errorf("while the suspect runs, the counts are %+v, %v", n, err)
				}
				return nil
			}
			select {
			case <-time.After(time.Duration(10+4*others) * time.Second):
			case <-ctx.Done():
			}
			return nil
		})
		time.Sleep(5 * time.Second)
		_, err := q.Store.Txn(t.Context(), kv.Txn{Then: []kv.Op{
			kv.SetOp("q/values/SUSPECT", []byte(`""`)),
			kv.SetOp("q/waiting/ready/19990101T000000.000000000/SUSPECT", []byte(`{"attempts":2,"alone":true}`)),
		}})
		must(t, err)
		time.Sleep(10 * time.Second) // the worker is waiting for the other jobs
		if recovers {
			refusals.Store(0)
		}
		time.Sleep(time.Minute)
		if n := neighbours.Load(); n != 0 {
			t.Errorf("the suspect had %d neighbours; -1 means that it has not run", n)
		}
	})
}

func TestPostpone(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		d := newDiary()
		q.MaxAttempts, q.OnFailure = 1, func(f queue.Failure) { t.Errorf("unexpected OnFailure call: %+v", f) }
		enqueue(t, q, "a")
		work(t, q, 1, func(ctx context.Context, j *job) error { d.note(ctx, j); return queue.Postpone(10 * time.Second) })
		time.Sleep(25 * time.Second)
		d.want(t, "a#1@0 a#1@10 a#1@20")
	})
}
