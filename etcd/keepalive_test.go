package etcd_test

import (
	"errors"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/replkvtest"
)

// TestKeepAlivesOfTTLsShareCommits sends many of them on one stream, and then that of a lock.
func TestKeepAlivesOfTTLsShareCommits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const roundTrip = 20 * time.Millisecond
		c := replkvtest.NewCluster(t, 3)
		leader := c.Leader()
		db := c.DB(leader)
		ctx := within(t, time.Minute)
		var ids []replkv.LeaseID
		for i := range 100 {
			must[replkv.Revision](t)(db.Set(ctx, fmt.Sprint(i), nil, replkv.TTL(time.Hour)))
			ids = append(ids, must[replkv.Item](t)(db.Get(ctx, fmt.Sprint(i))).Lease)
		}
		ids = append(ids, must[replkv.LeaseID](t)(db.Grant(ctx, time.Hour)))
		c.Delay(leader, (leader+1)%3, roundTrip)
		c.Delay(leader, (leader+2)%3, roundTrip)
		stream := must[pb.Lease_LeaseKeepAliveClient](t)(pb.NewLeaseClient(inMemory(t, db)).LeaseKeepAlive(ctx))
		began := time.Now()
		for _, id := range ids {
			if err := stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(id)}); err != nil {
				t.Fatal(err)
			}
		}
		stream.CloseSend()
		took := map[replkv.LeaseID]time.Duration{}
		for range ids {
			if resp := must[*pb.LeaseKeepAliveResponse](t)(stream.Recv()); resp.TTL == 3600 {
				took[replkv.LeaseID(resp.ID)] = time.Since(began)
			}
		}
		if _, err := stream.Recv(); !errors.Is(err, io.EOF) || len(took) != len(ids) {
			t.Errorf("%d of %d leases were renewed: %v", len(took), len(ids), err)
		}
		if all, lock := time.Since(began), took[ids[len(ids)-1]]; all > 10*roundTrip || lock >= 3*roundTrip {
			t.Errorf("all keep-alives took %v, and that of the lock %v", all, lock)
		}
	})
}
