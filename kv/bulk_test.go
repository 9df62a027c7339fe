package kv_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// onBoth runs a test with a fake clock, on an embedded store and on a client.
func onBoth(t *testing.T, test func(*testing.T, kv.KV)) {
	t.Run("DB", func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, replkvtest.Open(t)) }) })
	t.Run("client", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { test(t, replkvtest.Client(t, replkvtest.Open(t))) })
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func contents(t *testing.T, s kv.KV) map[string]string {
	t.Helper()
	out := map[string]string{}
	for item, err := range s.Scan(t.Context(), kv.All()) {
		must(t, err)
		out[item.Key] = string(item.Value)
	}
	return out
}

// intercepted passes each Txn to a function.
type intercepted struct {
	kv.KV
	txn func(context.Context, kv.Txn) (kv.TxnResult, error)
}

func (s intercepted) Txn(ctx context.Context, t kv.Txn) (kv.TxnResult, error) { return s.txn(ctx, t) }

// TestBulkOrder repeats keys, while batches are delayed at random, refused as overload, and lose
// their results.
func TestBulkOrder(t *testing.T) {
	sweep.Heavy(t)
	onBoth(t, func(t *testing.T, s kv.KV) {
		var calls atomic.Int64
		w := kv.NewBulkWriter(t.Context(), intercepted{s, func(ctx context.Context, txn kv.Txn) (kv.TxnResult, error) {
			n := calls.Add(1)
			time.Sleep(time.Duration(n*7%10) * time.Millisecond)
			if n%7 == 0 {
				return kv.TxnResult{}, &kv.Error{Outcome: kv.OutcomeNotDone, Err: kv.ErrOverloaded}
			}
			res, err := s.Txn(ctx, txn)
			if n%5 == 0 && err == nil {
				res.Results, err = nil, &kv.Error{Outcome: kv.OutcomeDone, Err: kv.ErrResultDropped}
			}
			return res, err
		}})
		rng := rand.New(rand.NewPCG(1, 2))
		model := map[string]string{}
		var want kv.BulkCounts
		var value []byte // reused, because Set copies it
		for i := range 2000 {
			key := fmt.Sprintf("\xff\x00%d", rng.IntN(500))
			value = fmt.Appendf(value[:0], "\xfe%d", i)
			_, exists := model[key]
			switch kind := rng.IntN(3); {
			case kind == 0:
				must(t, w.Delete(key))
				delete(model, key)
			case kind == 1:
				must(t, w.Set(key, value))
				model[key] = string(value)
			case exists:
				must(t, w.Set(key, value, kv.IfAbsent()))
				want.Skipped++
				continue
			default:
				must(t, w.Set(key, value, kv.IfAbsent()))
				model[key] = string(value)
			}
			want.Written++
		}
		must(t, w.Flush())
		if got := contents(t, s); !maps.Equal(got, model) || w.Counts() != want {
			t.Errorf("%d keys and %+v, want %d keys and %+v, or the values differ", len(got), w.Counts(), len(model), want)
		}
	})
}

func TestBulkOptions(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx := t.Context()
		lease, err := s.(kv.Lessor).Grant(ctx, 2*time.Second)
		must(t, err)
		rev, err := s.Set(ctx, "kept", nil, kv.WithLease(lease))
		must(t, err)
		w := kv.NewBulkWriter(ctx, s)
		big := strings.Repeat("x", 1<<20)
		must(t, errors.Join(w.Set("ttl", nil, kv.TTL(time.Second)), w.Set("leased", nil, kv.WithLease(lease)),
			w.Set("kept", nil, kv.KeepLease(), kv.IfRevision(rev)), w.Set("stale", nil, kv.IfRevision(rev)), w.Flush(),
			w.Set("big1", []byte(big)), w.Set("big2", []byte(big)), w.Flush()))
		if n := len(contents(t, s)); n != 5 || w.Counts() != (kv.BulkCounts{Written: 5, Skipped: 1}) {
			t.Errorf("%d keys, %+v", n, w.Counts())
		}
		time.Sleep(4 * time.Second)
		if got := contents(t, s); !maps.Equal(got, map[string]string{"big1": big, "big2": big}) {
			t.Errorf("%d keys are left after the leases have ended", len(got))
		}
	})
}

// checkReport compares the report of a writer that was given the keys "0" to n-1 with the store.
func checkReport(t *testing.T, s kv.KV, w *kv.BulkWriter, n int, err error) *kv.BulkError {
	t.Helper()
	e, ok := errors.AsType[*kv.BulkError](err)
	if !ok {
		t.Fatalf("got %v, want a BulkError", err)
	}
	if again := w.Set("late", nil); again != err || w.Flush() != err {
		t.Errorf("after the failure: %v", again)
	}
	stored, listed := contents(t, s), map[int64]bool{}
	for _, x := range e.NotWritten {
		if _, ok := stored[x.Key]; ok {
			t.Fatalf("%+v is reported as not written, but exists", x)
		}
		listed[x.Number] = true
	}
	for _, x := range e.Unknown {
		listed[x.Number] = true
	}
	for i := range n {
		if _, ok := stored[fmt.Sprint(i)]; !ok && !listed[int64(i)] {
			t.Fatalf("write %d is reported as written, but does not exist", i)
		}
	}
	if got := w.Counts().Written; got != int64(n-len(listed)) || errors.Is(err, kv.ErrOutcomeUnknown) != (len(e.Unknown) > 0) {
		t.Errorf("%d of %d are written: %v", got, n, err)
	}
	return e
}

func TestBulkRefusedWrite(t *testing.T) {
	sweep.Heavy(t)
	onBoth(t, func(t *testing.T, s kv.KV) {
		for name, c := range map[string]struct {
			write func(w *kv.BulkWriter, key string) error
			want  error
		}{
			"value": {func(w *kv.BulkWriter, key string) error { return w.Set(key, make([]byte, 5<<20)) }, kv.ErrTooLarge},
			"key":   {func(w *kv.BulkWriter, key string) error { return w.Set(strings.Repeat(key, 3000), nil) }, kv.ErrTooLarge},
			"lease": {func(w *kv.BulkWriter, key string) error { return w.Set(key, nil, kv.WithLease(7)) }, kv.ErrLeaseNotFound},
			"ttl":   {func(w *kv.BulkWriter, key string) error { return w.Set(key, nil, kv.TTL(0)) }, kv.ErrInvalidArgument},
			"prev":  {func(w *kv.BulkWriter, key string) error { return w.Set(key, nil, kv.ReturnPrevTo(new(kv.Item))) }, kv.ErrInvalidArgument},
			"empty": {func(w *kv.BulkWriter, _ string) error { return w.Delete("") }, kv.ErrInvalidArgument},
		} {
			bad := 10
			if name == "lease" || !testing.Short() {
				bad = 1100 // in the second batch
			}
			s := kv.Sub(s, name+"/")
			w := kv.NewBulkWriter(t.Context(), s)
			n := 0
			var err error
			for ; n < 2*bad && err == nil; n++ {
				if n == bad {
					err = c.write(w, fmt.Sprint(n))
				} else {
					err = w.Set(fmt.Sprint(n), nil)
				}
			}
			e := checkReport(t, s, w, n, w.Flush())
			if !errors.Is(e, c.want) || e.Refused == nil || e.Refused.Number != int64(bad) || e.NotWritten[0] != *e.Refused || len(e.Unknown) > 0 {
				t.Errorf("%s: %v, refused %+v", name, e, e.Refused)
			}
		}
	})
}

func TestBulkLowLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.NewCluster(t, 1, replkvtest.WithConfig(func(_ int, c *replkv.Config) { c.MaxTxnOps = 100 })).DB(0)
		w := kv.NewBulkWriter(t.Context(), db)
		for i := range 1200 {
			must(t, w.Set(fmt.Sprint(i), nil, kv.IfAbsent()))
		}
		must(t, w.Flush())
		if n := len(contents(t, db)); n != 1200 {
			t.Errorf("%d keys", n)
		}
	})
}

// TestBulkLostQuorum also shows that the writer holds only a few batches while the store hangs.
func TestBulkLostQuorum(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := replkvtest.NewCluster(t, 3)
		db := c.DB(c.Leader())
		w := kv.NewBulkWriter(t.Context(), db)
		n := 0
		var err error
		for ; err == nil; n++ {
			if n == 500 {
				must(t, w.Flush())
				c.Partition([]int{0}, []int{1}, []int{2})
			}
			err = w.Set(fmt.Sprint(n), nil)
		}
		c.Heal()
		c.WaitReady()
		if e := checkReport(t, db, w, n, err); len(e.Unknown) == 0 || e.Refused != nil || n > 5501 {
			t.Errorf("after %d writes: %v", n, e)
		}
	})
}

func TestBulkEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		ctx, cancel := context.WithCancel(t.Context())
		w := kv.NewBulkWriter(ctx, db)
		must(t, w.Set("0", nil))
		cancel()
		if e := checkReport(t, db, w, 2, w.Set("1", nil)); !errors.Is(e, context.Canceled) || len(e.NotWritten) != 2 {
			t.Errorf("canceled: %v", e)
		}

		w = kv.NewBulkWriter(t.Context(), intercepted{db, func(context.Context, kv.Txn) (kv.TxnResult, error) {
			return kv.TxnResult{}, &kv.Error{Outcome: kv.OutcomeNotDone, Err: kv.ErrOverloaded}
		}})
		must(t, w.Set("0", nil))
		if e := checkReport(t, db, w, 1, w.Flush()); !errors.Is(e, kv.ErrOverloaded) {
			t.Errorf("lasting overload: %v", e)
		}
	})
}
