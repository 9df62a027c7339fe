package membership

import (
	"context"
	"errors"
	"fmt"

	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/kv"
)

// transfer makes another voter the leader. The transfer may still happen after an error, because
// the other member may have received the request to start an election.
func (m *members) transfer(ctx context.Context, table kv.Membership, to string) error {
	if to == m.mgr.cfg.ID {
		return nil
	}
	x, in := table.Find(to)
	switch {
	case to == "" && table.Voters() < 2:
		return m.not(fmt.Errorf("%w: there is no other voter", kv.ErrUnsafeChange))
	case to != "" && !in:
		return m.not(fmt.Errorf("%w: %q", kv.ErrMemberNotFound, to))
	case to != "" && x.Nonvoter:
		return m.not(fmt.Errorf("%w: %s is not a voter", kv.ErrInvalidArgument, to))
	}
	// Do not transfer leadership to an unreachable member, because a failed transfer may block the
	// next one in raft.
	if m.mgr.peers.Get(to).Err != nil {
		cctx, cancel := context.WithTimeout(ctx, m.mgr.timeout())
		err := m.reach(cctx, x)
		cancel()
		if err != nil {
			return m.not(fmt.Errorf("%w: %s is unreachable: %v", kv.ErrUnsafeChange, to, err))
		}
	}
	if to == "" {
		x = m.mgr.Successor()
	} else if err := m.mgr.conditionOf(ctx, x).Require(condition.Grade.MayLead); err != nil {
		return m.not(fmt.Errorf("%w: %s cannot lead: %v", kv.ErrUnsafeChange, to, err))
	}
	select {
	case err := <-m.mgr.cfg.Node.HandOver(x.ID, x.Addr):
		switch {
		case errors.Is(err, kv.ErrNoLeader):
			return m.not(err) // there may soon be a new leader
		case err != nil:
			return WithOutcome(kv.OutcomeUnknown, fmt.Errorf("%w: leadership transfer failed: %v", kv.ErrUnsafeChange, err))
		}
	case <-ctx.Done():
		return WithOutcome(kv.OutcomeUnknown, kv.Ended(ctx))
	case <-m.mgr.cfg.Ctx.Done():
		return WithOutcome(kv.OutcomeUnknown, kv.ErrClosed)
	}
	return m.succeeded(ctx)
}

// succeeded waits until this member knows the new leader.
func (m *members) succeeded(ctx context.Context) error {
	for {
		leadership := m.mgr.cfg.Node.Leadership()
		if id, _, self := m.mgr.cfg.Node.Leader(); id != "" && !self {
			return nil
		}
		select {
		case <-leadership.Done():
		case <-ctx.Done():
			return WithOutcome(kv.OutcomeUnknown, kv.Ended(ctx))
		case <-m.mgr.cfg.Ctx.Done():
			return WithOutcome(kv.OutcomeUnknown, kv.ErrClosed)
		}
	}
}
