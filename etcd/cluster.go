package etcd

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/etcd/internal/roster"
	"github.com/replkv/replkv/internal/rpc/peerlist"
)

func unimplemented(what string) error {
	return status.Error(codes.Unimplemented, "replkv: "+what)
}

// clusterServer serves the calls about members. replkv-etcd passes a roster with each call, which replaces
// Options.Describe and Options.NewMember.
type clusterServer struct {
	*server
	pb.UnsafeClusterServer
}

func (s *clusterServer) MemberList(ctx context.Context, r *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	if err := s.may(ctx, replkv.AccessRead, "MemberList"); err != nil {
		return nil, err
	}
	if r.Linearizable {
		if _, err := s.db.Revision(ctx); err != nil {
			return nil, grpcError(ctx, err)
		}
		if err := s.still(ctx, "MemberList"); err != nil {
			return nil, err
		}
	}
	if known := roster.From(ctx); known != nil && !r.Linearizable {
		known.Glance(ctx)
	} else if known != nil {
		if err := known.Refresh(ctx); err != nil {
			return nil, changeError(ctx, err)
		}
	}
	resp := &pb.MemberListResponse{Header: s.clusterHeader(), Members: s.members(ctx)}
	for _, m := range resp.Members {
		if len(m.ClientURLs) > 0 {
			return resp, nil
		}
	}
	return nil, unimplemented("the members' client URLs are unknown: set Options.Describe") // Sync would leave clients without endpoints
}

// clusterHeader returns a header without a revision, as etcd does.
func (s *server) clusterHeader() *pb.ResponseHeader {
	h := s.header(0)
	h.Revision = 0
	return h
}

func (s *server) members(ctx context.Context) (out []*pb.Member) {
	if known := roster.From(ctx); known != nil {
		return known.List()
	}
	for _, m := range s.db.Status().Members {
		name, peers, clients := s.Describe(ctx, m.Member)
		out = append(out, &pb.Member{ID: memberID(m.ID), Name: name, PeerURLs: peers, ClientURLs: clients, IsLearner: m.Nonvoter})
	}
	return out
}

func (s *server) find(id uint64) (string, error) {
	for _, m := range s.db.Status().Members {
		if memberID(m.ID) == id {
			return m.ID, nil
		}
	}
	return "", rpctypes.ErrGRPCMemberNotFound
}

// MemberAdd adds a member. A voter gets its vote only once it is running, so that adding it can never
// cost the cluster its quorum. Without a roster, MemberAdd only returns the ID that a voter will have.
func (s *clusterServer) MemberAdd(ctx context.Context, r *pb.MemberAddRequest) (*pb.MemberAddResponse, error) {
	if err := s.may(ctx, replkv.AccessAdmin, "MemberAdd"); err != nil {
		return nil, err
	}
	if known := roster.From(ctx); known != nil {
		added, err := known.Add(ctx, r.PeerURLs, r.IsLearner)
		if err != nil {
			return nil, changeError(ctx, err)
		}
		return &pb.MemberAddResponse{Header: s.clusterHeader(), Member: added, Members: known.List()}, nil
	}
	if s.NewMember == nil {
		return nil, unimplemented("a new member joins automatically when it starts with the addresses of the others")
	}
	if len(r.PeerURLs) != 1 {
		return nil, rpctypes.ErrGRPCMemberBadURLs
	}
	m, err := s.NewMember(r.PeerURLs[0])
	if err != nil || peerlist.CheckNewAddr(m.Addr, true) != nil { // the store sees the address of a voter only when it joins
		return nil, rpctypes.ErrGRPCMemberBadURLs
	}
	if _, err := s.find(memberID(m.ID)); err == nil {
		return nil, rpctypes.ErrGRPCPeerURLExist
	}
	if r.IsLearner {
		if _, err := s.db.AddNonvoter(ctx, m.ID, m.Addr); err != nil {
			return nil, changeError(ctx, err)
		}
	}
	resp := &pb.MemberAddResponse{Header: s.clusterHeader(), Members: s.members(ctx),
		Member: &pb.Member{ID: memberID(m.ID), PeerURLs: r.PeerURLs, IsLearner: r.IsLearner}}
	if !r.IsLearner {
		resp.Members = append(resp.Members, resp.Member)
	}
	return resp, nil
}

func changeError(ctx context.Context, err error) error {
	switch {
	case errors.Is(err, roster.ErrBadURLs):
		return rpctypes.ErrGRPCMemberBadURLs
	case errors.Is(err, roster.ErrTooManyLearners):
		return rpctypes.ErrGRPCTooManyLearners
	case errors.Is(err, replkv.ErrUnsafeChange), errors.Is(err, roster.ErrNoMajority):
		return rpctypes.ErrGRPCUnhealthy
	case errors.Is(err, replkv.ErrConflict):
		return rpctypes.ErrGRPCPeerURLExist
	}
	return grpcError(ctx, err)
}

func (s *clusterServer) MemberUpdate(ctx context.Context, r *pb.MemberUpdateRequest) (*pb.MemberUpdateResponse, error) {
	known := roster.From(ctx)
	if known == nil {
		return nil, unimplemented("a member announces its new address automatically when it starts")
	}
	if err := s.may(ctx, replkv.AccessAdmin, "MemberUpdate"); err != nil {
		return nil, err
	}
	if err := known.Update(ctx, r.ID, r.PeerURLs); err != nil {
		return nil, changeError(ctx, err)
	}
	return &pb.MemberUpdateResponse{Header: s.clusterHeader(), Members: known.List()}, nil
}

func (s *clusterServer) MemberRemove(ctx context.Context, r *pb.MemberRemoveRequest) (*pb.MemberRemoveResponse, error) {
	if err := s.may(ctx, replkv.AccessAdmin, "MemberRemove"); err != nil {
		return nil, err
	}
	if _, err := s.find(r.ID); err == nil && len(s.db.Status().Members) == 1 {
		return nil, rpctypes.ErrGRPCMemberNotEnoughStarted
	}
	if err := s.change(ctx, r.ID, s.db.Remove); err != nil {
		return nil, err
	}
	return &pb.MemberRemoveResponse{Header: s.clusterHeader(), Members: s.members(ctx)}, nil
}

func (s *clusterServer) MemberPromote(ctx context.Context, r *pb.MemberPromoteRequest) (*pb.MemberPromoteResponse, error) {
	if err := s.may(ctx, replkv.AccessAdmin, "MemberPromote"); err != nil {
		return nil, err
	}
	for _, m := range s.members(ctx) {
		if m.ID == r.ID && !m.IsLearner {
			return nil, rpctypes.ErrGRPCMemberNotLearner
		}
	}
	if err := s.change(ctx, r.ID, s.db.Promote); errors.Is(err, rpctypes.ErrGRPCUnhealthy) {
		return nil, rpctypes.ErrGRPCLearnerNotReady
	} else if err != nil {
		return nil, err
	}
	return &pb.MemberPromoteResponse{Header: s.clusterHeader(), Members: s.members(ctx)}, nil
}

func (s *clusterServer) change(ctx context.Context, member uint64, do func(context.Context, string, ...replkv.MemberOption) (replkv.Membership, error)) error {
	id, err := s.find(member)
	if err == nil {
		_, err = do(ctx, id)
	}
	return changeError(ctx, err)
}
