package cluster_test

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv"
	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/replkvtest"
)

// TestConcurrentLargeResults checks that transactions that read a lot of data, and deletions that
// return a lot of data, succeed with complete results, however many callers there are. It runs them
// on the leader, on a follower that forwards them, and through a remote client, and checks that
// each is applied exactly once.
func TestConcurrentLargeResults(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3)
		servers := fronts(t, c)
		cl, err := client.Dial(through(servers[0]))
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		const callers, size = 20, 500 << 10
		stores := map[string]replkv.KV{"leader": c.DB(c.Leader()), "follower": c.DB((c.Leader() + 1) % 3), "client": cl}
		for name := range stores {
			for i := range callers {
				if _, err := cl.Set(t.Context(), fmt.Sprint(name, i), make([]byte, size)); err != nil {
					t.Fatal(err)
				}
			}
		}
		var all sync.WaitGroup
		for name, store := range stores {
			for i := range callers {
				key := fmt.Sprint(name, i)
				all.Go(func() {
					res, err := store.Txn(t.Context(), replkv.Txn{Then: []replkv.Op{replkv.GetOp(replkv.Key(key)), replkv.SetOp(name, nil)}})
					if err != nil || len(res.Results[0].Items) != 1 || len(res.Results[0].Items[0].Value) != size {
						t.Errorf("%s: a transaction: %v", name, err)
					}
					deleted, err := store.Delete(t.Context(), key, replkv.ReturnPrev())
					if err != nil || len(deleted.Prev) != 1 || len(deleted.Prev[0].Value) != size {
						t.Errorf("%s: a deletion: %d items, %v", name, len(deleted.Prev), err)
					}
				})
			}
		}
		all.Wait()
		for _, name := range []string{"leader", "follower", "client"} {
			if item, err := cl.Get(t.Context(), name); err != nil || item.Version != callers {
				t.Errorf("%s: %+v, %v", name, item, err)
			}
		}
	})
}

// TestCrowdedBatches checks that clients do not affect each other when their batches share a log
// entry.
func TestCrowdedBatches(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		f := &front{}
		f.start(t, db)
		defer func() { f.stop() }()
		if _, err := db.Set(t.Context(), "large", make([]byte, 1<<20-1000)); err != nil {
			t.Fatal(err)
		}
		k := kvClient(t, f)
		get := &replkvv1.Operation{Operation: &replkvv1.Operation_Get{Get: &replkvv1.GetOperation{Range: &replkvv1.Range{From: []byte("large"), To: []byte("m")}}}}
		read := &replkvv1.WriteOperation{Operation: &replkvv1.WriteOperation_Txn{Txn: &replkvv1.TxnRequest{Then: []*replkvv1.Operation{get}}}}
		const clients = 40
		var sessions [clients][]byte
		for i := range sessions {
			s, err := k.OpenSession(t.Context(), &replkvv1.OpenSessionRequest{})
			if err != nil {
				t.Fatal(err)
			}
			sessions[i] = s.GetSession()
		}
		var wg sync.WaitGroup
		for _, session := range sessions {
			wg.Go(func() {
				res, err := k.Write(t.Context(), &replkvv1.WriteRequest{Session: session, Seq: 1, Operations: []*replkvv1.WriteOperation{setOf("small", 1), read, read}})
				if err != nil {
					t.Error(err)
					return
				}
				for i, r := range res.GetResults() {
					if len(r.GetError()) > 0 {
						t.Errorf("operation %d: %q", i, r.GetError())
					}
				}
			})
		}
		wg.Wait()
		if item, err := db.Get(t.Context(), "small"); err != nil || item.Version != clients {
			t.Errorf("%+v, %v", item, err)
		}
	})
}
