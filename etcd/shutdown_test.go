package etcd_test

import (
	"net"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/etcd"
)

// TestShutdownWithEndsEndlessCalls checks that none of etcd's calls keeps the server from stopping,
// and that each tells its client to try another member.
func TestShutdownWithEndsEndlessCalls(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	db, err := replkv.Open(replkv.Config{Dir: t.TempDir()})
	check(err)
	defer db.Close()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	srv := grpc.NewServer()
	defer srv.Stop()
	check(etcd.Register(db, srv, etcd.Options{}))
	go srv.Serve(l)
	cc, err := grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	check(err)
	defer cc.Close()
	ctx := within(t, 30*time.Second)
	c := connect(t, l.Addr().String())
	grant := func() int64 {
		lease, err := c.Grant(ctx, 600)
		check(err)
		return int64(lease.ID)
	}
	name := []byte("job")
	_, err = v3lockpb.NewLockClient(cc).Lock(ctx, &v3lockpb.LockRequest{Name: name, Lease: grant()})
	check(err)

	calls := map[string]grpc.ClientStream{}
	for method, request := range map[string]any{
		"/etcdserverpb.Watch/Watch":          &pb.WatchRequest{},
		"/etcdserverpb.Lease/LeaseKeepAlive": &pb.LeaseKeepAliveRequest{ID: grant()},
		"/v3electionpb.Election/Observe":     &v3electionpb.LeaderRequest{Name: name},
		"/v3electionpb.Election/Campaign":    &v3electionpb.CampaignRequest{Name: name, Lease: grant()},
		"/v3lockpb.Lock/Lock":                &v3lockpb.LockRequest{Name: name, Lease: grant()},
	} {
		calls[method], err = cc.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: strings.HasPrefix(method, "/etcdserverpb.")}, method)
		check(err)
		check(calls[method].SendMsg(request))
	}
	changes := c.Watch(ctx, "job/", clientv3.WithPrefix(), clientv3.WithRev(1))
	for keys := 0; keys < 3; check(ctx.Err()) { // the holder, and the two that wait
		keys += len((<-changes).Events)
	}

	check(db.ShutdownWith(within(t, time.Hour), srv))
	for method, call := range calls {
		var err error
		for err == nil {
			err = call.RecvMsg(new(emptypb.Empty))
		}
		if status.Code(err) != codes.Unavailable {
			t.Errorf("%s ended with %v, want Unavailable", method, err)
		}
	}
}
