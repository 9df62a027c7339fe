package etcd

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/replkv/replkv"
)

const maxTTL = 9_000_000_000 // etcd's maximum, in seconds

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
