package etcd_test

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/replkv/replkv/replkvtest"
)

// Writes whose conditions cannot fail need one attempt each, however busy their key is.
func TestBusyKeyNeedsNoRetries(t *testing.T) {
	key := []byte("hot")
	op := func(r *pb.PutRequest) []*pb.RequestOp {
		r.Key = key
		return []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: r}}}
	}
	nested := func(result pb.Compare_CompareResult) []*pb.RequestOp {
		c := &pb.Compare{Key: key, Target: pb.Compare_VERSION, Result: result, TargetUnion: &pb.Compare_Version{}}
		inner := &pb.TxnRequest{Compare: []*pb.Compare{c}, Success: op(&pb.PutRequest{}), Failure: op(&pb.PutRequest{})}
		return []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: inner}}}
	}
	synctest.Test(t, func(t *testing.T) {
		c := replkvtest.NewCluster(t, 3)
		db := c.DB(c.Leader())
		conn := inMemory(t, db)
		put(t, conn, "hot", nil)
		before := db.Metrics().Writes
		var wg sync.WaitGroup
		for range 8 {
			for _, ops := range [][]*pb.RequestOp{op(&pb.PutRequest{IgnoreLease: true}), op(&pb.PutRequest{IgnoreValue: true}), nested(pb.Compare_GREATER), nested(pb.Compare_EQUAL), nested(pb.Compare_LESS)} {
				wg.Go(func() {
					if _, err := pb.NewKVClient(conn).Txn(t.Context(), &pb.TxnRequest{Success: ops}); err != nil {
						t.Error(err)
					}
				})
			}
		}
		wg.Wait()
		if n := db.Metrics().Writes - before; n != 40 {
			t.Errorf("40 writes took %d attempts", n)
		}
	})
}

func TestIgnoreLeaseNeedsNoRetriesWhileTheLeaseChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := replkvtest.NewCluster(t, 3)
		db := c.DB(c.Leader())
		conn := inMemory(t, db)
		put(t, conn, "hot", nil)
		var puts []*pb.PutRequest
		for range 10 {
			lease := must[*pb.LeaseGrantResponse](t)(pb.NewLeaseClient(conn).LeaseGrant(t.Context(), &pb.LeaseGrantRequest{TTL: 60}))
			puts = append(puts, &pb.PutRequest{Key: []byte("hot"), IgnoreLease: true}, &pb.PutRequest{Key: []byte("hot"), Lease: lease.ID})
		}
		before := db.Metrics().Writes
		var wg sync.WaitGroup
		for _, r := range puts {
			wg.Go(func() {
				if _, err := pb.NewKVClient(conn).Put(t.Context(), r); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		if n := db.Metrics().Writes - before; int(n) != len(puts) {
			t.Errorf("%d writes took %d attempts", len(puts), n)
		}
		if item, err := db.Get(t.Context(), "hot"); err != nil || item.Lease == 0 {
			t.Errorf("the key has lost its lease: %+v, %v", item, err)
		}
	})
}

func TestKeptValuesCountOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn := inMemory(t, replkvtest.Open(t))
		var r pb.TxnRequest
		for i := range 14 {
			key := fmt.Sprint(i)
			put(t, conn, key, make([]byte, 60_000))
			r.Success = append(r.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), IgnoreValue: true}}})
		}
		if _, err := pb.NewKVClient(conn).Txn(t.Context(), &r); err != nil {
			t.Error(err)
		}
	})
}
