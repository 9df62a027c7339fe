package service

import (
	"context"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/kv"
)

// clusterServer serves replkv.v1.Cluster.
type clusterServer struct {
	replkvv1.UnimplementedClusterServer
	b Backend
}

func (s *clusterServer) Status(ctx context.Context, _ *replkvv1.StatusRequest) (*replkvv1.StatusResponse, error) {
	st, err := s.b.Status(ctx)
	if err != nil {
		return nil, notDone("Status", err)
	}
	return st, nil
}

func (s *clusterServer) Members(ctx context.Context, _ *replkvv1.MembersRequest) (*replkvv1.Membership, error) {
	m, err := s.b.Members(ctx)
	if err != nil {
		return nil, notDone("Members", err)
	}
	return membershipToProto(&m), nil
}

func (s *clusterServer) AddVoter(ctx context.Context, req *replkvv1.AddVoterRequest) (*replkvv1.Membership, error) {
	return change("AddVoter", func() (kv.Membership, error) {
		return s.b.AddVoter(ctx, req.GetId(), req.GetAddress(), ifIndex(req.IfIndex)...)
	})
}

func (s *clusterServer) AddNonvoter(ctx context.Context, req *replkvv1.AddNonvoterRequest) (*replkvv1.Membership, error) {
	return change("AddNonvoter", func() (kv.Membership, error) {
		opts := ifIndex(req.IfIndex)
		if req.GetSpare() {
			opts = append(opts, kv.AsSpare())
		}
		return s.b.AddNonvoter(ctx, req.GetId(), req.GetAddress(), opts...)
	})
}

func (s *clusterServer) Promote(ctx context.Context, req *replkvv1.PromoteRequest) (*replkvv1.Membership, error) {
	return change("Promote", func() (kv.Membership, error) {
		return s.b.Promote(ctx, req.GetId(), ifIndex(req.IfIndex)...)
	})
}

func (s *clusterServer) Remove(ctx context.Context, req *replkvv1.RemoveRequest) (*replkvv1.Membership, error) {
	return change("Remove", func() (kv.Membership, error) {
		return s.b.Remove(ctx, req.GetId(), ifIndex(req.IfIndex)...)
	})
}

func (s *clusterServer) TransferLeadership(ctx context.Context, req *replkvv1.TransferLeadershipRequest) (*replkvv1.TransferLeadershipResponse, error) {
	if err := s.b.TransferLeadership(ctx, req.GetTo()); err != nil {
		return nil, writeError("TransferLeadership", err)
	}
	return &replkvv1.TransferLeadershipResponse{}, nil
}

func (s *clusterServer) Compact(ctx context.Context, req *replkvv1.CompactRequest) (*replkvv1.CompactResponse, error) {
	if err := compactRevision(req.GetRevision()); err != nil {
		return nil, notDone("Compact", err)
	}
	if err := s.b.Compact(ctx, kv.Revision(req.GetRevision())); err != nil {
		return nil, writeError("Compact", err)
	}
	return &replkvv1.CompactResponse{}, nil
}

func (s *clusterServer) Upgrade(ctx context.Context, _ *replkvv1.UpgradeRequest) (*replkvv1.UpgradeResponse, error) {
	if err := s.b.Upgrade(ctx); err != nil {
		return nil, writeError("Upgrade", err)
	}
	return &replkvv1.UpgradeResponse{}, nil
}

func (s *clusterServer) Scrub(ctx context.Context, _ *replkvv1.ScrubRequest) (*replkvv1.ScrubResponse, error) {
	if err := s.b.Scrub(ctx); err != nil {
		return nil, notDone("Scrub", err)
	}
	return &replkvv1.ScrubResponse{}, nil
}

func (s *clusterServer) AcceptData(ctx context.Context, _ *replkvv1.AcceptDataRequest) (*replkvv1.AcceptDataResponse, error) {
	if err := s.b.AcceptData(ctx); err != nil {
		return nil, writeError("AcceptData", err)
	}
	return &replkvv1.AcceptDataResponse{}, nil
}

// change executes a membership change. The backend validates the arguments.
func change(op string, do func() (kv.Membership, error)) (*replkvv1.Membership, error) {
	m, err := do()
	if err != nil {
		return nil, writeError(op, err)
	}
	return membershipToProto(&m), nil
}

func membershipToProto(m *kv.Membership) *replkvv1.Membership {
	out := &replkvv1.Membership{Index: m.Index}
	for _, x := range m.Members {
		out.Members = append(out.Members, &replkvv1.Member{Id: x.ID, Address: x.Addr, Voter: !x.Nonvoter})
	}
	return out
}
