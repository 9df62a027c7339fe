package etcd_test

import (
	"context"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/etcd"
	"github.com/replkv/replkv/replkvtest"
)

func TestPanicOfAuthorizeInWatchReachesTheInterceptor(t *testing.T) {
	recovers := grpc.StreamInterceptor(func(server any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) (err error) {
		defer func() { err = status.Errorf(codes.Internal, "recovered %v", recover()) }()
		return handle(server, stream)
	})
	addr, _ := serveWith(t, replkvtest.Open(t), etcd.Options{Authorize: func(context.Context, replkv.Access) error { panic("a bug") }}, recovers)
	stream := must[pb.Watch_WatchClient](t)(pb.NewWatchClient(newUserClient(t, addr).ClientConn).Watch(within(t, time.Minute)))
	if err := stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}}); err != nil {
		t.Fatal(err)
	}
	if _, err := stream.Recv(); status.Convert(err).Message() != "recovered a bug" {
		t.Errorf("got %v", err)
	}
}
