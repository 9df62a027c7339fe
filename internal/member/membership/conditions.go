package membership

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/internal/rpc/dial"
	"github.com/replkv/replkv/internal/rpc/wire"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport"
	"github.com/replkv/replkv/transport/peerpb"
)

// This file keeps the conditions of the other members in the table of peers.

// Members returns the members in raft's latest configuration.
func (mgr *Manager) Members() []kv.Member { return datadir.Members(mgr.cfg.Node.Configuration()) }

// Compare sends a request to another member, and records the condition in its answer.
func (mgr *Manager) Compare(ctx context.Context, m kv.Member, req *peerpb.CompareRequest) (*peerpb.CompareResponse, error) {
	resp, err := mgr.cfg.Peers.Compare(ctx, m.ID, m.Addr, req)
	mgr.peers.Polled(m.ID, err == nil || (wire.Answered(err) && transport.RefusedAs(err) == nil))
	if err == nil {
		mgr.peers.Reports(m.ID, condition.Decode(resp))
	}
	return resp, err
}

// Received asks a member which files it has from an unfinished transfer of a state. The request says
// what the state that follows is a copy of, and whether it is disputed, because this member may be gone before it is asked.
func (mgr *Manager) Received(ctx context.Context, id string) ([]byte, error) {
	for _, m := range mgr.Members() {
		if m.ID != id {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, receivedWithin)
		defer cancel()
		resp, err := mgr.Compare(ctx, m, &peerpb.CompareRequest{Subject: peerpb.Subject_SUBJECT_RECEIVED,
			Sources: mgr.cfg.Dir.Sources(), Recorded: mgr.cfg.Dir.Dispute().Encode()})
		return resp.GetReceived(), err
	}
	return nil, nil
}

// receivedWithin is how long a member may take to list these files.
const receivedWithin = 10 * time.Second

// Conditions asks all other members for their conditions, and returns the table.
func (mgr *Manager) Conditions(ctx context.Context) []condition.Peer {
	others := slices.DeleteFunc(mgr.Members(), func(m kv.Member) bool { return m.ID == mgr.cfg.ID })
	return wait.All(others, func(m kv.Member) condition.Peer { return mgr.conditionOf(ctx, m) })
}

func (mgr *Manager) conditionOf(ctx context.Context, m kv.Member) condition.Peer {
	ctx, cancel := context.WithTimeout(ctx, mgr.timeout())
	defer cancel()
	p := condition.Peer{Member: m}
	resp, err := mgr.Compare(ctx, m, &peerpb.CompareRequest{Stopping: mgr.standing.get().Stopping})
	if err != nil {
		p.Err = err
		return p
	}
	p.Condition, p.Ready = condition.Decode(resp), mgr.keepsUp(m.ID)
	return p
}

func (mgr *Manager) keepsUp(id string) bool {
	p := mgr.peers.Get(id)
	return p.KeepsUp(time.Now(), mgr.timeout())
}

// Successor returns the voter that should lead after this member: the fittest that is up to date.
// It is zero if raft should choose. Unlike Conditions, it does not wait for members that are down.
func (mgr *Manager) Successor() kv.Member {
	var peers []condition.Peer
	for _, m := range mgr.Members() {
		if x := mgr.peers.Get(m.ID); m.ID != mgr.cfg.ID {
			x.Condition.Stopping = x.Stopping
			peers = append(peers, condition.Peer{Member: m, Condition: x.Condition, Err: x.Err, Ready: mgr.keepsUp(m.ID)})
		}
	}
	// raft chooses the longest log, which is better as long as all voters are willing.
	if fit := condition.Successors(peers); len(fit) > 0 && slices.ContainsFunc(peers, func(p condition.Peer) bool { return !p.Nonvoter && !p.Willing() }) {
		return fit[0].Member
	}
	return kv.Member{}
}

// Will says whether this member would take the place of a leader that is gone.
func (mgr *Manager) Will() transport.Will {
	switch {
	case mgr.MayVote() != nil, !mgr.cfg.Node.IsVoter(mgr.cfg.ID), mgr.standing.get().Stopping, mgr.cfg.Dir.Require(condition.Grade.MayLead) != nil:
		return transport.Declines
	case mgr.cfg.AvoidLeading:
		return transport.Reluctant
	}
	return transport.Willing
}

// Resign transfers leadership to another voter if this member is the leader and another voter
// exists. If the transfer fails, it returns nil, and logs a warning unless all other members are
// stopping too.
func (mgr *Manager) Resign(ctx context.Context) error {
	if mgr.cfg.Ctx.Err() != nil || mgr.cfg.Node.Raft().State() != raft.Leader || len(mgr.cfg.Node.Voters()) < 2 {
		return nil
	}
	to := mgr.Successor()
	select {
	case err := <-mgr.cfg.Node.HandOver(to.ID, to.Addr):
		if err != nil && mgr.anyStays() { // if all members are stopped together, the last goodbye may still be on its way
			wait.Pause(ctx, nil, mgr.takes(timeouts.PollPeer))
		}
		if err != nil && mgr.anyStays() {
			mgr.cfg.Logger.Warn("leadership transfer failed", "error", dial.Plain(err))
		}
		return nil
	case <-ctx.Done():
		return kv.Ended(ctx)
	case <-mgr.cfg.Ctx.Done():
		return nil
	}
}

// TimeToLeave returns how long this member may need to hand over its leadership and its vote.
func (mgr *Manager) TimeToLeave() time.Duration {
	switch {
	case len(mgr.Members()) < 2:
		return mgr.takes(timeouts.LeaveAlone)
	case mgr.manages():
		return mgr.takes(timeouts.LeaveManaged)
	}
	return mgr.takes(timeouts.LeaveFixed)
}

// LeadsLast reports whether this member leads, and all other voters are stopping or unreachable.
func (mgr *Manager) LeadsLast() bool {
	stays := func(v raft.Server) bool {
		p := mgr.peers.Get(string(v.ID))
		return string(v.ID) != mgr.cfg.ID && !p.Stopping && p.Err == nil
	}
	return mgr.cfg.Node.Raft().State() == raft.Leader && !slices.ContainsFunc(mgr.cfg.Node.Voters(), stays)
}

// Succeeded reports whether another member leads that is not stopping, and has applied all that
// this one has.
func (mgr *Manager) Succeeded(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, mgr.allows(timeouts.Succession))
	defer cancel()
	id, addr, self := mgr.cfg.Node.Leader()
	if id == "" || self {
		return false
	}
	// A leader serves a read only once it has applied the entries of earlier terms. A leader of too few
	// voters serves none, but has done so for its demotions.
	if !mgr.HasFewVoters() && mgr.cfg.Dir.Require(condition.Grade.MayApply) == nil && mgr.cfg.Node.Barrier(ctx, ctx) != nil {
		return false
	}
	p := mgr.conditionOf(ctx, kv.Member{ID: id, Addr: addr})
	return p.Err == nil && !p.Stopping
}
