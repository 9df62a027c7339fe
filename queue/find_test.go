package queue_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
)

// watched counts the rows that scans yield. It refuses the calls for which its functions return an
// error.
type watched struct {
	concurrency.Store
	rows  atomic.Int64
	read  func(key string) error
	write func(kv.Op) error
}

func refusal(err error) error { return &kv.Error{Outcome: kv.OutcomeNotDone, Err: err} }

func (s *watched) Get(ctx context.Context, key string, opts ...kv.GetOption) (kv.Item, error) {
	if s.read != nil {
		if err := s.read(key); err != nil {
			return kv.Item{}, refusal(err)
		}
	}
	return s.Store.Get(ctx, key, opts...)
}

func (s *watched) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	return func(yield func(kv.Item, error) bool) {
		if from, _, _ := r.Bounds(); s.read != nil {
			if err := s.read(from); err != nil {
				yield(kv.Item{}, refusal(err))
				return
			}
		}
		for item, err := range s.Store.Scan(ctx, r, opts...) {
			s.rows.Add(1)
			if !yield(item, err) {
				return
			}
		}
	}
}

func (s *watched) Txn(ctx context.Context, txn kv.Txn) (kv.TxnResult, error) {
	if err := s.checkWrites(txn); err != nil {
		return kv.TxnResult{}, refusal(err)
	}
	return s.Store.Txn(ctx, txn)
}

func (s *watched) checkWrites(txn kv.Txn) (err error) {
	for _, op := range txn.Then {
		if op.Txn != nil {
			err = errors.Join(err, s.checkWrites(*op.Txn))
		} else if s.write != nil && op.Kind != kv.OpGet {
			err = errors.Join(err, s.write(op))
		}
	}
	return err
}

// crowd adds n reminders that are due in a day, and returns their IDs.
func crowd(t *testing.T, q jobs, n int) []string {
	t.Helper()
	ids := make([]string, n)
	_, err := q.Store.Update(t.Context(), func(tx *kv.Tx) (err error) {
		for i := 0; i < n && err == nil; i++ {
			ids[i], err = q.EnqueueIn(tx, fmt.Sprint("reminder ", i), queue.Delay(24*time.Hour))
		}
		return err
	})
	must(t, err)
	return ids
}

func wantJob(t *testing.T, q jobs, id string, state queue.State, want queue.Info[string]) {
	t.Helper()
	want.ID = id
	want.Due = want.Due.UTC()
	got, info, err := q.Job(t.Context(), id)
	if got != state || info != want || err != nil {
		t.Errorf("the job is %q, %+v, %v; want %q, %+v", got, info, err, state, want)
	}
}

func wantNotFound(t *testing.T, call string, err error) {
	t.Helper()
	if !errors.Is(err, kv.ErrNotFound) {
		t.Errorf("%s returned %v, want ErrNotFound", call, err)
	}
}

func wantNoJob(t *testing.T, q jobs, id string) {
	t.Helper()
	_, _, err := q.Job(t.Context(), id)
	wantNotFound(t, "Job", err)
	wantNotFound(t, "Cancel", q.Cancel(t.Context(), id))
}

// TestJobInEachState follows one job through its life, beside others that no lookup may read.
func TestJobInEachState(t *testing.T) {
	onBoth(t, func(t *testing.T, workers jobs) {
		ctx := t.Context()
		crowd(t, workers, 200)
		s := &watched{Store: workers.Store}
		q := jobs{Store: s, Prefix: workers.Prefix}
		ready := enqueue(t, q, "r")
		wantJob(t, q, ready, queue.Ready, queue.Info[string]{Value: "r", Due: time.Now()})
		must(t, q.Cancel(ctx, ready))
		wantNoJob(t, q, ready)

		id := enqueue(t, q, "a", queue.Delay(48*time.Hour))
		wantJob(t, q, id, queue.Delayed, queue.Info[string]{Value: "a", Due: time.Now().Add(48 * time.Hour)})
		for _, delay := range []time.Duration{72 * time.Hour, 400 * 24 * time.Hour, time.Second} {
			must(t, q.Reschedule(ctx, id, delay))
			wantJob(t, q, id, queue.Delayed, queue.Info[string]{Value: "a", Due: time.Now().Add(delay)})
		}
		time.Sleep(time.Second)
		wantJob(t, q, id, queue.Ready, queue.Info[string]{Value: "a", Due: time.Now()})

		result := make(chan error)
		started := time.UnixMilli(time.Now().UnixMilli())
		stop := work(t, workers, 1, func(context.Context, *job) error { return <-result })
		defer stop()
		wantCounts(t, workers, queue.Counts{Delayed: 200, Running: 1})
		wantJob(t, q, id, queue.Running, queue.Info[string]{Value: "a", Attempts: 1, Started: started, Worker: thisProcess(t)})
		wantNotFound(t, "Cancel of a running job", q.Cancel(ctx, id))
		died := time.UnixMilli(time.Now().UnixMilli())
		result <- queue.ErrPermanent
		wantCounts(t, workers, queue.Counts{Delayed: 200, Dead: 1})
		wantJob(t, q, id, queue.Dead, queue.Info[string]{Value: "a", Attempts: 1, LastError: queue.ErrPermanent.Error(), Died: died})
		wantNotFound(t, "Reschedule of a dead letter", q.Reschedule(ctx, id, 0))

		must(t, q.Retry(ctx, id))
		result <- nil
		wantCounts(t, workers, queue.Counts{Delayed: 200})
		wantNoJob(t, q, id)
		if n := s.rows.Load(); n != 2 {
			t.Errorf("the lookups scanned %d rows, want only the running job twice", n)
		}
	})
}

func TestSearchFindsOtherJobs(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		ctx := t.Context()
		q.Backoff = func(int) time.Duration { return time.Hour }
		failed := enqueue(t, q, "failed")
		must(t, q.Reschedule(ctx, failed, 0)) // its hint is about to be out of date
		due := time.Now().Add(time.Hour)
		stop := work(t, q, 1, func(context.Context, *job) error { return errors.New("later") })
		wantCounts(t, q, queue.Counts{Delayed: 1})
		stop()
		wantJob(t, q, failed, queue.Delayed, queue.Info[string]{Value: "failed", Due: due, Attempts: 1, LastError: "later"})
		must(t, q.Cancel(ctx, failed))

		// These IDs are from older releases. The last looks like a new one.
		for _, id := range []string{"00000001ABCDEFGHIJKLMNOPQR", "E", "JABCDEFGHIJKLMNOPQRSTUVWXY"} {
			_, err := q.Store.Txn(ctx, kv.Txn{Then: []kv.Op{kv.SetOp("q/values/"+id, []byte(`"old"`)),
				kv.SetOp("q/waiting/ready/19990101T000000.000000000/"+id, nil), kv.SetOp("q/moved/"+id, []byte("values/"+id))}})
			must(t, err)
			wantJob(t, q, id, queue.Ready, queue.Info[string]{Value: "old", Due: time.Date(1999, 1, 1, 0, 0, 0, 0, time.UTC)})
			must(t, q.Cancel(ctx, id))
		}
		for _, id := range []string{"", "/", "unknown", failed} {
			wantNoJob(t, q, id)
		}
		wantNoKeys(t, q)
	})
}

func TestSearchMeetsFailedJobBeforeBacklog(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		q.Backoff = func(int) time.Duration { return time.Hour }
		failed := enqueue(t, q, "failed")
		stop := work(t, q, 1, func(context.Context, *job) error { return errors.New("later") })
		wantCounts(t, q, queue.Counts{Delayed: 1})
		stop()
		for range 10 {
			enqueue(t, q, "backlog")
		}
		s := &watched{Store: q.Store}
		q.Store = s
		must(t, q.Cancel(t.Context(), failed))
		if n := s.rows.Load(); n != 1 {
			t.Errorf("Cancel scanned %d rows, want only that of the job", n)
		}
	})
}

func TestConcurrentReschedulesDoNotSearch(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		id := crowd(t, q, 50)[49]
		s := &watched{Store: q.Store}
		q.Store = s
		var callers sync.WaitGroup
		for i := range 8 {
			callers.Go(func() {
				if err := q.Reschedule(t.Context(), id, time.Duration(30+i)*time.Hour); err != nil {
					t.Errorf("Reschedule: %v", err)
				}
			})
		}
		callers.Wait()
		if n := s.rows.Load(); n != 0 {
			t.Errorf("the calls scanned %d rows, want none", n)
		}
		wantCounts(t, q, queue.Counts{Delayed: 50})
	})
}

func TestHintsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := jobs{Store: replkvtest.Open(t), Prefix: "q/"}
		ctx := t.Context()
		ids := crowd(t, q, 2)
		for _, id := range ids {
			must(t, q.Reschedule(ctx, id, 1000*time.Hour))
		}
		must(t, q.Cancel(ctx, ids[0]))
		_, err := q.Purge(ctx, queue.Delayed)
		must(t, err)
		wantNoKeys(t, q)

		id := enqueue(t, q, "runs")
		must(t, q.Reschedule(ctx, id, 1000*time.Hour))
		must(t, q.Reschedule(ctx, id, time.Second))
		stop := work(t, q, 1, func(context.Context, *job) error { return nil })
		wantCounts(t, q, queue.Counts{})
		stop()
		time.Sleep(time.Hour + time.Minute)
		wantNoKeys(t, q)
	})
}

// A program that only adds and cancels jobs may have rights to nothing else, and a full store
// refuses hints.
func TestChangesNeedNoHint(t *testing.T) {
	denied := func(key string) error {
		if strings.HasPrefix(key, "q/values/") || strings.HasPrefix(key, "q/waiting/") {
			return nil
		}
		return kv.ErrPermissionDenied
	}
	deniedWrite := func(op kv.Op) error {
		key, _, _ := op.Range.Bounds()
		return denied(key)
	}
	noTTL := func(op kv.Op) error {
		if op.TTL > 0 {
			return kv.ErrQuota
		}
		return nil
	}
	for name, s := range map[string]*watched{
		"without rights":           {read: denied, write: deniedWrite},
		"with only rights to read": {write: deniedWrite},
		"on a full store":          {write: noTTL},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx := t.Context()
				owner := jobs{Store: replkvtest.Open(t), Prefix: "q/"}
				s.Store = owner.Store
				q := jobs{Store: s, Prefix: "q/"}
				ids := crowd(t, q, 2)
				for _, id := range ids {
					must(t, owner.Reschedule(ctx, id, time.Hour))
					must(t, q.Reschedule(ctx, id, 2*time.Hour))
					wantJob(t, q, id, queue.Delayed, queue.Info[string]{Value: fmt.Sprint("reminder ", slices.Index(ids, id)), Due: time.Now().Add(2 * time.Hour)})
				}
				must(t, q.Cancel(ctx, ids[0]))
				_, err := q.Purge(ctx, queue.Delayed)
				must(t, err)
				wantCounts(t, owner, queue.Counts{})

				running := enqueue(t, q, "runs")
				defer work(t, owner, 1, func(ctx context.Context, _ *job) error { <-ctx.Done(); return nil })()
				wantCounts(t, owner, queue.Counts{Running: 1})
				wantNotFound(t, "Cancel of a running job", q.Cancel(ctx, running))
				if _, _, err := q.Job(ctx, running); s.read != nil && !errors.Is(err, kv.ErrPermissionDenied) {
					t.Errorf("Job returned %v for a job that it may not see, want ErrPermissionDenied", err)
				}
			})
		})
	}
}

func TestLookupOutlivesCompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		ctx := t.Context()
		s := &watched{Store: db}
		q := jobs{Store: s, Prefix: "q/"}
		id := enqueue(t, q, "a")
		must(t, q.Reschedule(ctx, id, time.Hour))
		compactOnce := func() {
			s.read = func(string) error {
				s.read = nil
				rev, err := db.Set(ctx, "other", nil)
				return errors.Join(err, db.Compact(ctx, rev))
			}
		}
		compactOnce()
		wantJob(t, q, id, queue.Delayed, queue.Info[string]{Value: "a", Due: time.Now().Add(time.Hour)})
		compactOnce()
		must(t, q.Cancel(ctx, id))
	})
}

// shouting changes the values that Get returns, and nothing else.
type shouting struct{ concurrency.Store }

func (s shouting) Get(ctx context.Context, key string, opts ...kv.GetOption) (kv.Item, error) {
	item, err := s.Store.Get(ctx, key, opts...)
	item.Value = bytes.ToUpper(item.Value)
	return item, err
}

func TestJobsReadsOneRevisionInBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const total = 400
		db := replkvtest.Open(t)
		var calls atomic.Int64
		cfg := replkvtest.ClientConfig(db)
		cfg.DialOptions = append(cfg.DialOptions, grpc.WithChainUnaryInterceptor(
			func(ctx context.Context, method string, req, res any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
				calls.Add(1)
				return invoke(ctx, method, req, res, conn, opts...)
			}))
		remote, err := client.Dial(cfg)
		must(t, err)
		defer remote.Close()
		owner := jobs{Store: db, Prefix: "tenant/q/"}
		ids := crowd(t, owner, total)
		q := jobs{Store: shouting{kv.SubStore(remote, "tenant/")}, Prefix: "q/"}
		n := 0
		for j, err := range q.Jobs(t.Context(), queue.Delayed) {
			if want := fmt.Sprint("REMINDER ", n); err != nil || j.Err != nil || j.Value != want || j.ID != ids[n] {
				t.Fatalf("job %d is %+v, %v; want %q with the ID %s", n, j, err, want, ids[n])
			}
			if n == 0 {
				_, err := owner.Purge(t.Context(), queue.Delayed)
				must(t, err)
			}
			n++
		}
		if n != total || calls.Load() > 6 {
			t.Errorf("Jobs yielded %d jobs with %d calls beside a Purge, want %d with at most 6", n, calls.Load(), total)
		}
	})
}

func TestFirstJobOfGroupNeedsNoSearch(t *testing.T) {
	onBoth(t, func(t *testing.T, plain jobs) {
		crowd(t, plain, 200)
		ids := fillGroup(t, plain, "a", 2)
		s := &watched{Store: plain.Store}
		q := plain
		q.Store = s
		for i, id := range ids { // the second one gets the turn from the first
			time.Sleep(time.Nanosecond)
			s.rows.Store(0)
			state, info, err := q.Job(t.Context(), id)
			if state != queue.Ready || info.Value != fmt.Sprint("a", i) || err != nil || s.rows.Load() != 0 {
				t.Errorf("job %d is %q, %+v, %v, after a search of %d rows", i, state, info, err, s.rows.Load())
			}
			must(t, q.Cancel(t.Context(), id))
		}
	})
}
