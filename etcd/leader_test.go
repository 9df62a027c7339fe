package etcd_test

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/etcd"
	"github.com/replkv/replkv/replkvtest"
)

// inMemory serves etcd's API for db, and returns a connection that works with a fake clock.
func inMemory(t testing.TB, db *replkv.DB) *grpc.ClientConn {
	t.Helper()
	return inMemoryWith(t, db, etcd.Options{})
}

func inMemoryWith(t testing.TB, db *replkv.DB, o etcd.Options) *grpc.ClientConn {
	t.Helper()
	l, s := bufconn.Listen(1<<20), grpc.NewServer()
	if err := etcd.Register(db, s, o); err != nil {
		t.Fatal(err)
	}
	go s.Serve(l)
	t.Cleanup(s.Stop)
	conn := must[*grpc.ClientConn](t)(grpc.NewClient("passthrough:///store", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) })))
	t.Cleanup(func() { conn.Close() })
	return conn
}

// TestWithoutQuorum cuts a member off from the others. Its calls must fail early, so that clients
// have enough time to use another member.
func TestWithoutQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := replkvtest.NewCluster(t, 3, replkvtest.WithConfig(func(_ int, cfg *replkv.Config) { cfg.RequestTimeout = 6 * time.Second }))
		member := (c.Leader() + 1) % 3
		conn, ctx := inMemory(t, c.DB(member)), within(t, time.Minute)
		kv, led := pb.NewKVClient(conn), clientv3.WithRequireLeader(ctx)
		watch := must[pb.Watch_WatchClient](t)(pb.NewWatchClient(conn).Watch(led))
		leases := must[pb.Lease_LeaseKeepAliveClient](t)(pb.NewLeaseClient(conn).LeaseKeepAlive(led))
		if err := leases.Send(&pb.LeaseKeepAliveRequest{ID: 1}); err != nil {
			t.Fatal(err)
		}
		must[*pb.LeaseKeepAliveResponse](t)(leases.Recv())
		c.Partition([]int{member})
		fails := func(what string, within time.Duration, call func() error) {
			t.Helper()
			start := time.Now()
			if err := call(); status.Code(err) != codes.Unavailable || time.Since(start) > within {
				t.Errorf("%s: %v after %v", what, err, time.Since(start))
			}
		}
		fails("keep-alive stream", 6*time.Second, func() error { _, err := leases.Recv(); return err })
		fails("watch stream", time.Second, func() error { _, err := watch.Recv(); return err })
		fails("range that requires a leader", time.Second, func() error { _, err := kv.Range(led, &pb.RangeRequest{Key: []byte("k")}); return err })
		fails("range", 7*time.Second, func() error { _, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte("k")}); return err })
		fails("put", 7*time.Second, func() error { _, err := kv.Put(ctx, &pb.PutRequest{Key: []byte("k")}); return err })
		fails("keep-alive", 7*time.Second, func() error {
			stream := must[pb.Lease_LeaseKeepAliveClient](t)(pb.NewLeaseClient(conn).LeaseKeepAlive(ctx))
			if err := stream.Send(&pb.LeaseKeepAliveRequest{ID: 1}); err != nil {
				return err
			}
			_, err := stream.Recv()
			return err
		})
		start := time.Now()
		_, err := v3lockpb.NewLockClient(conn).Lock(ctx, &v3lockpb.LockRequest{Name: []byte("lock"), Lease: 1})
		if err == nil || time.Since(start) > 7*time.Second {
			t.Errorf("lock: %v after %v", err, time.Since(start))
		}
	})
}

// TestSerializableWhenCutOff cuts a follower off before it has applied a write that it has already
// returned to a client. It must still serve serializable reads and new watches.
func TestSerializableWhenCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := replkvtest.NewCluster(t, 3)
		member := (c.Leader() + 1) % 3
		conn, ctx := inMemory(t, c.DB(member)), within(t, time.Minute)
		kv, put := pb.NewKVClient(conn), &pb.PutRequest{Key: []byte("k")}
		var written *pb.PutResponse
		for behind := false; !behind; {
			written = must[*pb.PutResponse](t)(kv.Put(ctx, put))
			c.Partition([]int{member})
			if behind = int64(c.DB(member).Status().Revision) < written.Header.Revision; !behind {
				c.Heal()
			}
		}
		start := time.Now()
		must[*pb.RangeResponse](t)(kv.Range(ctx, &pb.RangeRequest{Key: put.Key, Serializable: true}))
		watch := must[pb.Watch_WatchClient](t)(pb.NewWatchClient(conn).Watch(ctx))
		if err := watch.Send(createWatch(1, "k", 0)); err != nil {
			t.Fatal(err)
		}
		if r := must[*pb.WatchResponse](t)(watch.Recv()); r.Header.Revision != written.Header.Revision {
			t.Errorf("the watch began at %v, after a write at %v", r, written)
		}
		if d := time.Since(start); d > 5*time.Second {
			t.Errorf("this took %v", d)
		}
		c.Heal()
		next := must[*pb.PutResponse](t)(pb.NewKVClient(inMemory(t, c.DB(c.Leader()))).Put(ctx, put))
		if r := must[*pb.WatchResponse](t)(watch.Recv()); r.Header.Revision != next.Header.Revision {
			t.Errorf("got %v, not the write at %v", r, next)
		}
	})
}

// TestCompactionIsSeenAtOnce compacts through each member, and then asks each member for the
// history. A follower that lags behind must refuse too.
func TestCompactionIsSeenAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx, key := replkvtest.NewCluster(t, 3), within(t, time.Minute), []byte("k")
		c.Delay(c.Leader(), (c.Leader()+1)%3, 10*time.Millisecond)
		var members []pb.KVClient
		for i := range 3 {
			members = append(members, pb.NewKVClient(inMemory(t, c.DB(i))))
		}
		for i, writer := range members {
			compact := func() int64 {
				rev := must[*pb.PutResponse](t)(writer.Put(ctx, &pb.PutRequest{Key: key})).Header.Revision
				must[*pb.CompactionResponse](t)(writer.Compact(ctx, &pb.CompactionRequest{Revision: rev}))
				return rev
			}
			for j, reader := range members {
				if _, err := reader.Range(ctx, &pb.RangeRequest{Key: key, Revision: compact() - 1}); !errors.Is(err, rpctypes.ErrGRPCCompacted) {
					t.Errorf("Range on member %d after Compact on member %d: %v", j, i, err)
				}
				if _, err := reader.Compact(ctx, &pb.CompactionRequest{Revision: compact()}); !errors.Is(err, rpctypes.ErrGRPCCompacted) {
					t.Errorf("Compact on member %d after Compact on member %d: %v", j, i, err)
				}
			}
		}
	})
}
