package etcd

import (
	"context"
	"errors"
	"io"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/replkv/replkv"
)

const maxTTL = 9_000_000_000 // etcd's maximum, in seconds; see Options.LongLeases

type leaseServer struct {
	*server
	pb.UnsafeLeaseServer
}

func (s *leaseServer) LeaseGrant(ctx context.Context, r *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	if err := s.may(ctx, replkv.AccessWrite, "LeaseGrant"); err != nil {
		return nil, err
	}
	if r.TTL > maxTTL {
		return nil, rpctypes.ErrGRPCLeaseTTLTooLarge
	}
	ttl := max(r.TTL, s.timing.minTTL)
	if !s.LongLeases {
		ttl = min(ttl, int64(replkv.MaxLeaseTTL/time.Second))
	}
	var opts []replkv.GrantOption
	if r.ID != 0 {
		opts = append(opts, replkv.WithLeaseID(replkv.LeaseID(r.ID)))
	}
	id, err := s.db.Grant(ctx, time.Duration(ttl)*time.Second, opts...)
	if errors.Is(err, replkv.ErrConflict) {
		return nil, rpctypes.ErrGRPCLeaseExist
	}
	h, err := s.headerAfter(ctx, err)
	if err != nil {
		return nil, err
	}
	return &pb.LeaseGrantResponse{Header: h, ID: int64(id), TTL: ttl}, nil
}

// headerAfter returns the header for a response that has no revision of its own. If err is not nil,
// it returns that error instead.
func (s *server) headerAfter(ctx context.Context, err error) (*pb.ResponseHeader, error) {
	var rev replkv.Revision
	if err == nil {
		rev, err = s.revision(ctx)
	}
	if err != nil {
		return nil, grpcError(ctx, err)
	}
	return s.header(rev), nil
}

func (s *leaseServer) LeaseRevoke(ctx context.Context, r *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error) {
	if r.ID <= 0 {
		return nil, rpctypes.ErrGRPCLeaseNotFound
	}
	if err := s.mayLease(ctx, "LeaseRevoke", r.ID); err != nil {
		return nil, err
	}
	if err := s.db.Revoke(ctx, replkv.LeaseID(r.ID)); err != nil {
		return nil, grpcError(ctx, err)
	}
	rev, err := s.db.Revision(ctx) // includes the deletion of the lease's keys
	if err != nil {
		return nil, grpcError(ctx, err)
	}
	return &pb.LeaseRevokeResponse{Header: s.header(rev)}, nil
}

func (s *leaseServer) LeaseKeepAlive(stream grpc.BidiStreamingServer[pb.LeaseKeepAliveRequest, pb.LeaseKeepAliveResponse]) error {
	for {
		r, err := s.receive(stream)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		resp, err := s.keepAlive(limited{stream.Context()}, r)
		if err != nil {
			return err
		}
		if err := stream.Send(resp); err != nil {
			return err
		}
	}
}

func (s *leaseServer) keepAlive(ctx context.Context, r *pb.LeaseKeepAliveRequest) (*pb.LeaseKeepAliveResponse, error) {
	err := s.mayLease(ctx, "LeaseKeepAlive", r.ID)
	if r.ID <= 0 { // mayLease has no keys to check, but the response contains the revision
		err = s.may(ctx, replkv.AccessWrite, "LeaseKeepAlive")
	}
	if err != nil {
		return nil, err
	}
	// Read the revision first, because the header must contain a revision at which the lease still
	// existed.
	h, err := s.headerAfter(ctx, nil)
	if err != nil {
		return nil, err
	}
	ttl := time.Duration(0)
	if r.ID > 0 {
		ttl, err = s.db.KeepAliveOnce(ctx, replkv.LeaseID(r.ID))
	}
	if err != nil && !errors.Is(err, replkv.ErrLeaseNotFound) {
		return nil, grpcError(ctx, err)
	}
	return &pb.LeaseKeepAliveResponse{Header: h, ID: r.ID, TTL: int64(ttl / time.Second)}, nil
}

// receive returns the stream's next request, or an error if the stream's ctx ends or the store is
// closed first. Recv then returns once LeaseKeepAlive has returned.
func (s *leaseServer) receive(stream grpc.BidiStreamingServer[pb.LeaseKeepAliveRequest, pb.LeaseKeepAliveResponse]) (*pb.LeaseKeepAliveRequest, error) {
	var r *pb.LeaseKeepAliveRequest
	var err error
	received := make(chan struct{})
	go func() {
		defer close(received)
		r, err = stream.Recv()
	}()
	select {
	case <-received:
		return r, err
	case <-stream.Context().Done():
		return nil, grpcError(stream.Context(), stream.Context().Err())
	case <-s.db.Done():
		return nil, rpctypes.ErrGRPCStopped
	}
}

func (s *leaseServer) LeaseTimeToLive(ctx context.Context, r *pb.LeaseTimeToLiveRequest) (*pb.LeaseTimeToLiveResponse, error) {
	var opts []replkv.LeaseOption
	if r.Keys {
		opts = append(opts, replkv.WithKeys())
	}
	info, err := replkv.LeaseInfo{}, error(replkv.ErrLeaseNotFound)
	if r.ID > 0 {
		info, err = s.db.TimeToLive(ctx, replkv.LeaseID(r.ID), opts...)
	}
	resp := &pb.LeaseTimeToLiveResponse{ID: r.ID, TTL: int64(info.Remaining / time.Second), GrantedTTL: int64(info.TTL / time.Second)}
	if errors.Is(err, replkv.ErrLeaseNotFound) {
		resp.TTL, err = -1, nil
	}
	if err == nil {
		_, err = s.db.Revision(ctx) // the leader has answered, so this member's permissions may be older than the answer
	}
	if err := s.may(ctx, replkv.AccessRead, "LeaseTimeToLive", keyRanges(info.Keys)...); err != nil {
		return nil, err
	}
	for _, k := range info.Keys {
		resp.Keys = append(resp.Keys, []byte(k))
	}
	resp.Header, err = s.headerAfter(ctx, err)
	return resp, err
}

func (s *leaseServer) LeaseLeases(ctx context.Context, _ *pb.LeaseLeasesRequest) (*pb.LeaseLeasesResponse, error) {
	if err := s.may(ctx, replkv.AccessAdmin, "LeaseLeases"); err != nil {
		return nil, err
	}
	leases, err := s.db.Leases(ctx)
	if err == nil {
		err = s.guard.may(ctx, replkv.Access{Kind: replkv.AccessAdmin}) // Leases may have waited for a leader
	}
	resp := &pb.LeaseLeasesResponse{}
	for _, l := range leases {
		resp.Leases = append(resp.Leases, &pb.LeaseStatus{ID: int64(l.ID)})
	}
	resp.Header, err = s.headerAfter(ctx, err)
	return resp, err
}
