package etcd_test

import (
	"crypto/rand"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/etcd"
	"github.com/replkv/replkv/replkvtest"
)

// TestDefragment deletes a range, compacts at the revision of the deletion, and defragments. The
// space must be back when Defragment returns, both before and after the quota is exceeded.
func TestDefragment(t *testing.T) {
	for _, quota := range []int64{0, 2 << 20} {
		t.Run(fmt.Sprint("quota ", quota), func(t *testing.T) {
			db := replkvtest.NewCluster(t, 1, replkvtest.WithConfig(func(_ int, cfg *replkv.Config) {
				cfg.QuotaBytes = quota
				cfg.HistoryAge = -1
				cfg.SnapshotLogBytes = 256 << 10
			})).DB(0)
			addr := serve(t, db, etcd.Options{})
			c, ctx := connect(t, addr), within(t, time.Minute)
			value := make([]byte, 100_000)
			for i := range 40 {
				rand.Read(value)
				if _, err := c.Put(ctx, fmt.Sprint("junk/", i), string(value)); err != nil && !errors.Is(err, rpctypes.ErrNoSpace) {
					t.Fatal(err)
				}
			}
			must[*clientv3.DefragmentResponse](t)(c.Defragment(ctx, addr)) // writes the files, and measures them
			if st := db.Status(); st.StateBytes < 2<<20 || st.QuotaExceeded != (quota > 0) {
				t.Fatalf("%d bytes, quota exceeded: %v", st.StateBytes, st.QuotaExceeded)
			}
			rev := must[*clientv3.DeleteResponse](t)(c.Delete(ctx, "junk/", clientv3.WithPrefix())).Header.Revision
			must[*clientv3.CompactResponse](t)(c.Compact(ctx, rev))
			must[*clientv3.DefragmentResponse](t)(c.Defragment(ctx, addr))
			if size := must[*clientv3.StatusResponse](t)(c.Status(ctx, addr)).DbSize; size > 1<<20 {
				t.Errorf("an empty store takes %d bytes", size)
			}
			must[*clientv3.GetResponse](t)(c.Get(ctx, "k", clientv3.WithRev(rev)))
			must[*clientv3.PutResponse](t)(c.Put(ctx, "k", "v"))
		})
	}
}

// TestCompactKeepsSmallDeletion checks that a watch from the compacted revision still gets its
// events.
func TestCompactKeepsSmallDeletion(t *testing.T) {
	addr := serve(t, replkvtest.Open(t), etcd.Options{})
	c, ctx := connect(t, addr), within(t, time.Minute)
	must[*clientv3.TxnResponse](t)(c.Txn(ctx).Then(clientv3.OpPut("k1", "v"), clientv3.OpPut("k2", "v")).Commit())
	rev := must[*clientv3.DeleteResponse](t)(c.Delete(ctx, "k", clientv3.WithPrefix())).Header.Revision
	must[*clientv3.CompactResponse](t)(c.Compact(ctx, rev))
	must[*clientv3.DefragmentResponse](t)(c.Defragment(ctx, addr))
	if r := <-c.Watch(ctx, "k", clientv3.WithPrefix(), clientv3.WithRev(rev)); len(r.Events) != 2 {
		t.Errorf("watch from the compacted revision = %+v, want 2 events", r)
	}
}

func TestCompactionInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.NewCluster(t, 1, replkvtest.WithConfig(func(_ int, cfg *replkv.Config) {
			cfg.HistoryAge = -1
			cfg.HistoryRevisions = 2
			cfg.CompactionInterval = time.Minute
		})).DB(0)
		for range 5 {
			must[replkv.Revision](t)(db.Set(t.Context(), "k", nil))
		}
		for _, want := range []replkv.Revision{0, 4} {
			time.Sleep(40 * time.Second)
			if got := db.Status().CompactedRevision; got != want {
				t.Errorf("compacted up to %d, want %d", got, want)
			}
		}
	})
}

// TestCompactAtWatchLimit checks that the compacted revision stays readable on a member that has no
// space for another watch.
func TestCompactAtWatchLimit(t *testing.T) {
	db := replkvtest.NewCluster(t, 1, replkvtest.WithConfig(func(_ int, cfg *replkv.Config) { cfg.MaxWatches = 1 })).DB(0)
	c, ctx := connect(t, serve(t, db, etcd.Options{})), within(t, time.Minute)
	if r := <-c.Watch(ctx, "other", clientv3.WithCreatedNotify()); !r.Created || r.Canceled {
		t.Fatalf("first response of the watch = %+v, want created and not canceled", r)
	}
	rev := must[*clientv3.PutResponse](t)(c.Put(ctx, "k", "1")).Header.Revision
	must[*clientv3.PutResponse](t)(c.Put(ctx, "k", "2"))
	must[*clientv3.CompactResponse](t)(c.Compact(ctx, rev))
	must[*clientv3.GetResponse](t)(c.Get(ctx, "k", clientv3.WithRev(rev)))
}
