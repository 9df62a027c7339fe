package membership

import (
	"context"
	"errors"
	"fmt"

	"github.com/replkv/replkv/internal/member/consensus"
	"github.com/replkv/replkv/internal/rpc/peerlist"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport"
	"github.com/replkv/replkv/transport/peerpb"
)

// Ask asks the leader to make a change or to return the members. Changes are idempotent, so Ask
// retries until ctx is done. A conditional change is only retried if no earlier attempt can have
// had an effect.
func (mgr *Manager) Ask(ctx context.Context, req *peerpb.ChangeRequest) (table kv.Membership, err error) {
	if err := mgr.check(req); err != nil {
		return table, WithOutcome(kv.OutcomeNotDone, err)
	}
	toAny := req.GetKind() == peerpb.ChangeKind_CHANGE_TRANSFER && req.GetId() == ""
	asked := "" // the last leader that may have made the change
	maybe, err := mgr.cfg.Node.AtLeader(ctx, func(ctx context.Context, l consensus.Leader) (err error) {
		switch {
		case toAny && asked != "" && asked != l.ID:
			return nil // an earlier attempt succeeded; another would make the new leader transfer leadership too
		case l.Self:
			table, err = mgr.members.change(ctx, req)
		default:
			var resp *peerpb.ChangeResponse
			resp, err = mgr.cfg.Peers.Change(ctx, l.ID, l.Addr, req)
			table = TableOf(resp)
		}
		if asked != "" && req.GetKind() == peerpb.ChangeKind_CHANGE_REMOVE && errors.Is(err, kv.ErrMemberNotFound) {
			req = &peerpb.ChangeRequest{Kind: peerpb.ChangeKind_CHANGE_MEMBERS} // an earlier attempt has removed the member
		}
		if kv.OutcomeOf(err) != kv.OutcomeNotDone {
			asked = l.ID
		}
		return err
	}, func(err error) bool {
		return (asked != "" && req.GetConditional()) || (req.GetKind() != peerpb.ChangeKind_CHANGE_MEMBERS && !retriable(err))
	})
	if why := transport.RefusedAs(err); why != nil {
		err = fmt.Errorf("%w accepts requests from %s: %v", kv.ErrNoLeader, mgr.cfg.ID, why)
	}
	switch {
	case err == nil:
		return table, nil
	case maybe:
		return table, WithOutcome(kv.OutcomeUnknown, err)
	}
	return table, WithOutcome(kv.OutcomeNotDone, err)
}

// retriable reports whether a retry may succeed, perhaps with another leader.
func retriable(err error) bool {
	if transport.RefusedAs(err) != nil {
		return true // either the leader rejects this member's identity, or another member is using the leader's address
	}
	for _, final := range []error{kv.ErrInvalidArgument, kv.ErrConflict, kv.ErrMemberNotFound, kv.ErrUnsafeChange, kv.ErrRemoved, kv.ErrStaleIdentity, kv.ErrWrongCluster,
		kv.ErrFormatTooNew, kv.ErrUpgradeNeeded, kv.ErrFutureRevision, kv.ErrCompacted} {
		if errors.Is(err, final) {
			return false
		}
	}
	return true
}

// check validates a request. Joins are checked later.
func (mgr *Manager) check(req *peerpb.ChangeRequest) error {
	switch kind := req.GetKind(); {
	case req.Join != nil, kind == peerpb.ChangeKind_CHANGE_MEMBERS, kind == peerpb.ChangeKind_CHANGE_TRANSFER && req.GetId() == "":
		return nil
	case kind == peerpb.ChangeKind_CHANGE_UPGRADE:
		return nil
	case kind == peerpb.ChangeKind_CHANGE_ADD_NONVOTER, kind == peerpb.ChangeKind_CHANGE_ADD_VOTER:
		if mgr.cfg.Addr == "" {
			return fmt.Errorf("%w: this store has no Addr, so other members could not reach it", kv.ErrInvalidConfig)
		}
		if err := mgr.checkAddrOf(req.GetId(), req.GetAddr()); err != nil {
			return err
		}
	}
	if err := peerlist.CheckID(req.GetId()); err != nil {
		return fmt.Errorf("%w: %w", kv.ErrInvalidArgument, err)
	}
	return nil
}

// checkAddrOf is like CheckNewAddr, but accepts the address that the member already has.
func (mgr *Manager) checkAddrOf(id, addr string) error {
	for _, m := range mgr.cfg.Node.Configuration().Servers {
		if string(m.ID) == id && string(m.Address) == addr {
			return nil
		}
	}
	if err := peerlist.CheckNewAddr(addr, mgr.cfg.OwnDial); err != nil {
		return fmt.Errorf("%w: %w", kv.ErrInvalidArgument, err)
	}
	return nil
}
