package queue_test

import (
	"context"
	"fmt"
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

// claimHook passes each claim that also removes a job to hook, which decides whether to send it.
type claimHook struct {
	concurrency.Store
	hook func(ctx context.Context, send func() (kv.TxnResult, error)) (kv.TxnResult, error)
}

func (s claimHook) Txn(ctx context.Context, t kv.Txn) (kv.TxnResult, error) {
	send := func() (kv.TxnResult, error) { return s.Store.Txn(ctx, t) }
	if len(t.If) > 0 && t.If[0].Range == kv.Key("q/paused/") && touches(t, "q/values/") {
		return s.hook(ctx, send)
	}
	return send()
}

// touches reports whether t has a step for a key with this prefix.
func touches(t kv.Txn, prefix string) bool {
	return slices.ContainsFunc(t.Then, func(op kv.Op) bool {
		if op.Txn != nil {
			return touches(*op.Txn, prefix)
		}
		key, _, _ := op.Range.Bounds()
		return strings.HasPrefix(key, prefix)
	})
}

// fill adds n jobs whose values count from 0. If groups is not 0, it deals them out to that many groups.
func fill(t *testing.T, q jobs, n, groups int) {
	for i := range n {
		var opts []queue.Option
		if groups > 0 {
			opts = append(opts, queue.Group(fmt.Sprint(i%groups)))
		}
		enqueue(t, q, fmt.Sprint(i), opts...)
		time.Sleep(time.Millisecond)
	}
}

// runLog records the values of the attempts, in order.
type runLog struct {
	mu     sync.Mutex
	values []string
}

// taking returns a job's function that takes d.
func (l *runLog) taking(d time.Duration) func(context.Context, *job) error {
	return func(_ context.Context, j *job) error {
		l.mu.Lock()
		l.values = append(l.values, j.Value)
		l.mu.Unlock()
		time.Sleep(d)
		return nil
	}
}

// wantInOrder requires that the jobs of fill have run once each. Call it after the workers have stopped.
func (l *runLog) wantInOrder(t *testing.T, n int) {
	t.Helper()
	var want []string
	for i := range n {
		want = append(want, fmt.Sprint(i))
	}
	if !slices.Equal(l.values, want) {
		t.Errorf("the jobs that ran are %v, want %v", l.values, want)
	}
}

func (l *runLog) wantEachOnce(t *testing.T, n int) {
	t.Helper()
	distinct := slices.Compact(slices.Sorted(slices.Values(l.values)))
	if len(l.values) != n || len(distinct) != n {
		t.Errorf("%d attempts at %d jobs, want %d of both", len(l.values), len(distinct), n)
	}
}

func TestBacklogTakesOneWriteForEachJob(t *testing.T) {
	const n = 200
	for _, groups := range []int{0, n / 2} {
		onBoth(t, func(t *testing.T, q jobs) {
			fill(t, q, n, groups)
			before, err := q.Store.Revision(t.Context())
			must(t, err)
			var log runLog
			stop := work(t, q, 1, log.taking(0))
			wantCounts(t, q, queue.Counts{})
			stop()
			log.wantEachOnce(t, n)
			wantNoKeys(t, q)
			after, err := q.Store.Revision(t.Context())
			if writes := after - before; err != nil || writes > n*105/100 {
				t.Errorf("%d jobs in %d groups took %d writes, %v", n, groups, writes, err)
			}
		})
	}
}

func TestFinishedJobWaitsForNoOther(t *testing.T) {
	for _, pause := range []bool{false, true} {
		onBoth(t, func(t *testing.T, q jobs) {
			fill(t, q, 5, 0)
			work(t, q, 3, func(ctx context.Context, j *job) error {
				if j.Value == "0" {
					time.Sleep(time.Second)
				} else {
					<-ctx.Done()
				}
				return nil
			})
			time.Sleep(time.Second / 2)
			want := queue.Counts{
				Ready:   1,
				Running: 3,
			}
			if pause {
				must(t, q.Pause(t.Context()))
				want.Ready++
				want.Running--
			}
			time.Sleep(time.Second / 2)
			synctest.Wait()
			if got, err := q.Counts(t.Context()); got != want || err != nil {
				t.Errorf("paused %t: %+v, %v; want %+v", pause, got, err, want)
			}
		})
	}
}

func TestFailedClaimForgetsNoJob(t *testing.T) {
	const n = 30
	for name, c := range map[string]struct {
		sent bool
		err  *kv.Error
	}{
		"lost request": {false, &kv.Error{Outcome: kv.OutcomeUnknown, Err: kv.ErrNoLeader}},
		"lost answer":  {true, &kv.Error{Outcome: kv.OutcomeUnknown, Err: kv.ErrNoLeader}},
		"no results":   {true, &kv.Error{Outcome: kv.OutcomeDone, Err: kv.ErrResultDropped}},
		"full store":   {false, &kv.Error{Outcome: kv.OutcomeNotDone, Err: kv.ErrQuota}},
		"too large":    {false, &kv.Error{Outcome: kv.OutcomeNotDone, Err: kv.ErrTooLarge}},
	} {
		t.Run(name, func(t *testing.T) {
			for _, groups := range []int{0, 10} {
				onBoth(t, func(t *testing.T, q jobs) {
					fill(t, q, n, groups)
					var failures atomic.Int64
					worker := q
					worker.Store = claimHook{q.Store, func(_ context.Context, send func() (kv.TxnResult, error)) (kv.TxnResult, error) {
						failures.Add(1)
						if c.sent {
							send()
						}
						return kv.TxnResult{}, c.err
					}}
					var log runLog
					stop := work(t, worker, 3, log.taking(time.Second))
					wantCounts(t, q, queue.Counts{})
					stop()
					log.wantEachOnce(t, n)
					wantNoKeys(t, q)
					if failures.Load() == 0 {
						t.Error("no claim has failed")
					}
				})
			}
		})
	}
}

func TestStopRemovesJobBehindHangingClaim(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		fill(t, q, 2, 0)
		hanging := make(chan struct{})
		worker := q
		worker.Store = claimHook{q.Store, func(ctx context.Context, _ func() (kv.TxnResult, error)) (kv.TxnResult, error) {
			close(hanging)
			<-ctx.Done()
			return kv.TxnResult{}, kv.Ended(ctx)
		}}
		var log runLog
		stop := work(t, worker, 1, log.taking(0))
		<-hanging
		stop()
		wantCounts(t, q, queue.Counts{Ready: 1})
	})
}

func TestNoJobBeginsAfterOneHasStoppedWork(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		const n = 100
		fill(t, q, n, 0)
		q.Drain = time.Minute
		for range n - 1 {
			ctx, cancel := context.WithCancel(t.Context())
			var attempts atomic.Int64
			q.Work(ctx, 1, func(context.Context, *job) error {
				attempts.Add(1)
				cancel()
				return nil
			})
			if attempts.Load() != 1 {
				t.Fatalf("%d jobs have run", attempts.Load())
			}
		}
	})
}

// The claim of the copy and the removal of the original would put and delete the same key.
func TestCopyOfRunningJobDoesNotEndWork(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		id := enqueue(t, q, "0")
		_, err := q.Store.Set(t.Context(), "q/waiting/ready/20000101T000001.000000000/"+id, nil)
		must(t, err)
		time.Sleep(2 * time.Second)
		enqueue(t, q, "1")
		var log runLog
		q.OnFailure = func(queue.Failure) {}
		stop := work(t, q, 1, log.taking(time.Second))
		wantCounts(t, q, queue.Counts{Dead: 1}) // the copy has no value
		stop()
		log.wantInOrder(t, 2)
	})
}

func TestRemovalsFitLowLimit(t *testing.T) {
	for _, limit := range []int{6, 12, 40} {
		synctest.Test(t, func(t *testing.T) {
			config := replkvtest.WithConfig(func(_ int, c *replkv.Config) { c.MaxTxnOps = limit })
			q := jobs{
				Store:  replkvtest.NewCluster(t, 1, config).DB(0),
				Prefix: "q/",
			}
			fill(t, q, 60, 0)
			var log runLog
			stop := work(t, q, 16, log.taking(time.Second))
			wantCounts(t, q, queue.Counts{})
			stop()
			log.wantEachOnce(t, 60)
		})
	}
}

// The candidates of each worker are out of date whenever it has room again.
func TestSlowJobsOfCompetingWorkersKeepTheirOrder(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		const n = 60
		fill(t, q, n, 0)
		var log runLog
		var stops []func()
		for range 3 {
			stops = append(stops, work(t, q, 1, log.taking(900*time.Millisecond)))
			time.Sleep(300 * time.Millisecond)
		}
		wantCounts(t, q, queue.Counts{})
		for _, stop := range stops {
			stop()
		}
		log.wantInOrder(t, n)
	})
}

// An idle worker knows only the first few delayed jobs, and must read again although it always has others to claim.
func TestSteadyJobsDoNotHideDelayedOnes(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		const delayed = 50
		for i := range delayed {
			enqueue(t, q, "delayed", queue.Delay(time.Duration(100+i)*time.Millisecond))
		}
		var ran atomic.Int64
		worker := q
		worker.Store = metered{q.Store, new(atomic.Int64)}
		work(t, worker, 1000, func(_ context.Context, j *job) error {
			if j.Value == "delayed" {
				ran.Add(1)
			}
			return nil
		})
		time.Sleep(95 * time.Millisecond)
		for range 200 {
			enqueue(t, q, "steady")
			time.Sleep(callTime / 4)
		}
		if ran.Load() != delayed {
			t.Errorf("%d of %d delayed jobs have run", ran.Load(), delayed)
		}
	})
}
