package etcd

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/replkv/replkv"
)

type keepAliveStream = grpc.BidiStreamingServer[pb.LeaseKeepAliveRequest, pb.LeaseKeepAliveResponse]

// maxReplicatedKeepAlives limits the keep-alives of one stream that wait for a commit.
const maxReplicatedKeepAlives = 1024

// renewal is the outcome of a keep-alive.
type renewal struct {
	resp *pb.LeaseKeepAliveResponse
	err  error
}

func (r renewal) send(stream keepAliveStream) error {
	if r.err != nil {
		return r.err
	}
	return stream.Send(r.resp)
}

// LeaseKeepAlive answers in the order of the requests, as etcd does, except for the leases of
// replkv.TTL. Their keep-alives wait for a commit, so they run concurrently, and hold up neither
// each other nor those of locks.
func (s *leaseServer) LeaseKeepAlive(stream keepAliveStream) error {
	var background sync.WaitGroup
	defer background.Wait()
	ctx, cancel := context.WithCancel(limited{stream.Context()})
	defer cancel()
	requests := receiveKeepAlives(ctx, stream)
	committed := make(chan renewal)
	for waiting := 0; requests != nil || waiting > 0; {
		admitted := requests
		if waiting == maxReplicatedKeepAlives {
			admitted = nil
		}
		var err error
		select {
		case <-ctx.Done():
			err = grpcError(ctx, ctx.Err())
		case <-s.db.Done():
			err = rpctypes.ErrGRPCStopped
		case r := <-committed:
			waiting--
			err = r.send(stream)
		case r := <-admitted:
			if errors.Is(r.err, io.EOF) {
				requests = nil
				continue
			}
			var replicated bool
			replicated, err = s.admitKeepAlive(ctx, r)
			switch {
			case err != nil:
			case replicated:
				waiting++
				background.Go(func() { deliver(ctx, committed, s.keepAlive(ctx, r.id)) })
			default:
				err = s.keepAlive(ctx, r.id).send(stream)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// keepAliveRequest is the result of a Recv.
type keepAliveRequest struct {
	id  int64
	err error
}

// receiveKeepAlives reads the stream in a goroutine, whose Recv returns once LeaseKeepAlive has
// returned.
func receiveKeepAlives(ctx context.Context, stream keepAliveStream) <-chan keepAliveRequest {
	requests := make(chan keepAliveRequest)
	go func() {
		for ctx.Err() == nil {
			r, err := stream.Recv()
			deliver(ctx, requests, keepAliveRequest{r.GetID(), err})
			if err != nil {
				return
			}
		}
	}()
	return requests
}

func deliver[T any](ctx context.Context, to chan<- T, value T) {
	select {
	case to <- value:
	case <-ctx.Done():
	}
}

// admitKeepAlive checks the caller's rights, and reports whether the keep-alive needs a commit.
func (s *leaseServer) admitKeepAlive(ctx context.Context, r keepAliveRequest) (replicated bool, err error) {
	if r.err != nil {
		return false, r.err
	}
	if r.id <= 0 { // mayLease has no keys to check, but the response contains the revision
		return false, s.may(ctx, replkv.AccessWrite, "LeaseKeepAlive")
	}
	if err := s.mayLease(ctx, "LeaseKeepAlive", r.id); err != nil {
		return false, err
	}
	return s.store.LogsKeepAlive(ctx, replkv.LeaseID(r.id)), nil
}

func (s *leaseServer) keepAlive(ctx context.Context, id int64) renewal {
	// Read the revision first, because the header must contain a revision at which the lease still
	// existed.
	h, err := s.headerAfter(ctx, nil)
	if err != nil {
		return renewal{err: err}
	}
	ttl := time.Duration(0)
	if id > 0 {
		ttl, err = s.db.KeepAliveOnce(ctx, replkv.LeaseID(id))
	}
	if err != nil && !errors.Is(err, replkv.ErrLeaseNotFound) {
		return renewal{err: grpcError(ctx, err)}
	}
	return renewal{resp: &pb.LeaseKeepAliveResponse{Header: h, ID: id, TTL: int64(ttl / time.Second)}}
}
