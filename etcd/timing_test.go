package etcd_test

import (
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/replkvtest"
)

func TestShortestLeaseFollowsElectionTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.NewCluster(t, 1, replkvtest.WithConfig(func(_ int, cfg *replkv.Config) { cfg.ElectionTimeout = 5 * time.Second })).DB(0)
		if l := must[*pb.LeaseGrantResponse](t)(pb.NewLeaseClient(inMemory(t, db)).LeaseGrant(t.Context(), &pb.LeaseGrantRequest{TTL: 1})); l.TTL != 8 {
			t.Errorf("the TTL is %d", l.TTL)
		}
	})
}
