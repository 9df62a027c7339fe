package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
)

const quotaBytes = 2 << 20

// quotas is a cluster with a small quota. It takes snapshots often, so that the memtables are
// flushed to files.
type quotas struct {
	*Cluster
	t       *testing.T
	value   []byte // incompressible
	n       int    // keys written
	changes atomic.Int64
}

func newQuotas(t *testing.T) *quotas {
	q := &quotas{t: t, value: make([]byte, 20_000)}
	rand.NewChaCha8([32]byte{}).Read(q.value)
	q.Cluster = NewCluster(t, 3, WithConfig(func(_ int, cfg *replkv.Config) {
		cfg.QuotaBytes = quotaBytes
		cfg.SnapshotLogBytes, cfg.TrailingLogBytes = 128<<10, 64<<10
		cfg.Events.QuotaExceeded = func(e replkv.QuotaEvent) {
			q.changes.Add(1)
			if e.QuotaBytes != quotaBytes || e.StateBytes == 0 {
				t.Errorf("event %+v", e)
			}
		}
	}))
	return q
}

// put writes another large value under a new key.
func (q *quotas) put(to kv.KV) error {
	q.n++
	rand.NewChaCha8([32]byte{byte(q.n), byte(q.n >> 8)}).Read(q.value)
	_, err := to.Set(q.t.Context(), fmt.Sprintf("fill/%05d", q.n), q.value)
	return err
}

// fill writes until a write is refused, and fails the test if this happens well below the quota.
// The state may exceed the quota by what fits into memory plus what is written in the second
// between two measurements.
func (q *quotas) fill(to kv.KV) {
	q.t.Helper()
	for end := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		err := q.put(to)
		if errors.Is(err, replkv.ErrQuota) {
			break
		}
		if err != nil || time.Now().After(end) {
			q.t.Fatalf("after %d writes: %v", q.n, err)
		}
	}
	if q.n < quotaBytes*3/4/len(q.value) {
		q.t.Fatalf("refused after only %d writes", q.n)
	}
}

// until waits until ok returns true.
func (q *quotas) until(what string, ok func() bool) {
	q.t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(time.Minute); !ok(); {
		if time.Now().After(end) {
			for i := range q.Len() {
				q.t.Logf("%d: %+v", i, q.DB(i).Status())
			}
			q.t.Fatalf("timed out waiting for %s", what)
		}
		<-tick.C
	}
}

// refused checks that a call is refused because of the quota.
func (q *quotas) refused(what string, call func() error) {
	q.t.Helper()
	err := call()
	if !errors.Is(err, replkv.ErrQuota) || replkv.OutcomeOf(err) != replkv.OutcomeNotDone {
		q.t.Errorf("%s: %v, outcome %v", what, err, replkv.OutcomeOf(err))
	}
}

func (q *quotas) allExceeded(want bool) {
	q.t.Helper()
	q.until(fmt.Sprintf("QuotaExceeded to be %v on all members", want), func() bool {
		for i := range q.Len() {
			// A follower learns from the leader's next response whether the quota is exceeded.
			if err := q.DB(i).Ready(q.t.Context()); err != nil || q.DB(i).Status().QuotaExceeded != want {
				return false
			}
		}
		return true
	})
}

// TestQuota checks that while the quota is exceeded, every member refuses writes that make the
// state grow, both its own and its clients', but nothing else. This must hold even after a change
// of leader. It also checks that writes work again once enough has been deleted and compacted.
func TestQuota(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		q := newQuotas(t)
		servers := fronts(t, q.Cluster)
		var stores []kv.KV
		var lessors []kv.Lessor
		for i := range q.Len() {
			cl, err := client.Dial(through(servers[i]))
			if err != nil {
				t.Fatal(err)
			}
			defer cl.Close()
			stores, lessors = append(stores, q.DB(i), cl), append(lessors, q.DB(i), cl)
		}
		lease, err := q.DB(0).Grant(ctx, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		for i := range 8 {
			if _, err := q.DB(0).Set(ctx, fmt.Sprintf("small/%d", i), nil); err != nil {
				t.Fatal(err)
			}
		}
		q.fill(stores[2*((q.Leader()+1)%3)]) // a follower
		q.allExceeded(true)

		before, err := q.DB(0).Revision(ctx)
		if err != nil {
			t.Fatal(err)
		}
		grow := func() {
			t.Helper()
			for i, s := range stores {
				q.refused(fmt.Sprintf("Set %d", i), func() error { return q.put(s) })
				q.refused(fmt.Sprintf("Txn %d", i), func() error {
					_, err := s.Txn(ctx, kv.Txn{If: []kv.Compare{kv.Exists("small/0")}, Then: []kv.Op{kv.DeleteOp(kv.Key("nothing"))},
						Else: []kv.Op{kv.TxnOp(kv.Txn{Then: []kv.Op{kv.SetOp("x", nil)}})}})
					return err
				})
				q.refused(fmt.Sprintf("Update %d", i), func() error {
					_, err := s.Update(ctx, func(tx *kv.Tx) error { return tx.Set("x", nil) })
					return err
				})
				q.refused(fmt.Sprintf("Grant %d", i), func() error {
					_, err := lessors[i].Grant(ctx, time.Hour)
					return err
				})
			}
		}
		grow()
		if after, err := q.DB(0).Revision(ctx); err != nil || after != before {
			t.Errorf("the revision is %d after refused writes, it was %d before, %v", after, before, err)
		}
		for i, s := range stores {
			res, err := s.Txn(ctx, kv.Txn{If: []kv.Compare{kv.Exists(fmt.Sprintf("small/%d", i))}, Then: []kv.Op{kv.DeleteOp(kv.Key(fmt.Sprintf("small/%d", i)))}})
			if err != nil || !res.Succeeded {
				t.Errorf("a Txn that deletes, %d: %+v, %v", i, res, err)
			}
			if _, err := s.Update(ctx, func(tx *kv.Tx) error { return tx.Delete("small/7") }); err != nil {
				t.Errorf("an Update that deletes, %d: %v", i, err)
			}
			if res, err := s.Delete(ctx, fmt.Sprintf("fill/%05d", i+1)); err != nil || res.Deleted != 1 {
				t.Errorf("Delete %d: %+v, %v", i, res, err)
			}
			if _, err := lessors[i].KeepAliveOnce(ctx, lease); err != nil {
				t.Errorf("KeepAliveOnce %d: %v", i, err)
			}
			if _, err := s.Get(ctx, "small/6"); err != nil {
				t.Errorf("Get %d: %v", i, err)
			}
		}
		if err := lessors[1].Revoke(ctx, lease); err != nil {
			t.Errorf("Revoke: %v", err)
		}

		old := q.Leader()
		if err := q.DB(old).TransferLeadership(ctx, ""); err != nil {
			t.Fatal(err)
		}
		q.until("another leader", func() bool { return q.Leader() != old })
		q.fill(stores[2*q.Leader()]) // the new leader's state may be smaller
		q.allExceeded(true)
		grow()

		q.empty(stores[1])
		q.allExceeded(false)
		for i, s := range stores {
			if err := q.put(s); err != nil {
				t.Errorf("Set %d, when there is space again: %v", i, err)
			}
		}
		q.until("three members to report that the quota is exceeded, and that it no longer is", func() bool { return q.changes.Load() >= 6 })
	})
}

// empty deletes what fill has written, including its history.
func (q *quotas) empty(by kv.KV) {
	q.t.Helper()
	res, err := by.DeleteRange(q.t.Context(), kv.Prefix("fill/"))
	if err != nil {
		q.t.Fatal(err)
	}
	if err := q.DB(0).Compact(q.t.Context(), res.Revision); err != nil {
		q.t.Fatal(err)
	}
}

// TestQuotaWithoutLeader checks that a follower that has lost its leader stops returning ErrQuota,
// because it no longer knows whether the quota is exceeded.
func TestQuotaWithoutLeader(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := newQuotas(t)
		lead := q.Leader()
		q.fill(q.DB(lead))
		q.allExceeded(true)
		cut := (q.Leader() + 1) % 3
		q.Partition([]int{(cut + 1) % 3, (cut + 2) % 3})
		q.until("the follower to forget that the quota is exceeded", func() bool { return !q.DB(cut).Status().QuotaExceeded })
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		_, err := q.DB(cut).Set(ctx, "k", nil)
		if errors.Is(err, replkv.ErrQuota) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Set without a leader: %v", err)
		}
		q.Heal()
		q.allExceeded(true)
	})
}
