package lease

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/replkv/replkv/internal/member/consensus"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport/peerpb"
)

// This file takes requests about leases to the leader, and answers them there.

// Ask asks the leader about leases. It retries until it receives a response or ctx is done.
func (l *Leases) Ask(ctx context.Context, keepAlive bool, ids []kv.LeaseID) (states []State, err error) {
	_, err = l.cfg.Node.AtLeader(ctx, func(ctx context.Context, leader consensus.Leader) (err error) {
		if leader.Self {
			states, err = l.serveLocally(ctx, keepAlive, ids)
			return err
		}
		req := &peerpb.LeasesRequest{KeepAlive: keepAlive, Ids: make([]int64, len(ids))}
		for i, id := range ids {
			req.Ids[i] = int64(id)
		}
		resp, err := l.cfg.Peers.Leases(ctx, leader.ID, leader.Addr, req)
		if err != nil {
			return err
		}
		if len(resp.GetLeases()) != len(ids) {
			return fmt.Errorf("%w: the leader returned %d results for %d leases", kv.ErrCorrupt, len(resp.GetLeases()), len(ids))
		}
		states = make([]State, len(ids))
		for i, x := range resp.GetLeases() {
			states[i] = State{TTL: time.Duration(x.GetTtlMs()) * time.Millisecond, Remaining: time.Duration(x.GetRemainingMs()) * time.Millisecond,
				Pending: x.GetPending(), Own: x.GetOwn()}
		}
		return nil
	}, func(err error) bool { return errors.Is(err, kv.ErrInvalidArgument) })
	return states, err
}

// AwaitOverdue waits until the leader has ended the leases whose time was over when its term began. A request without
// leases asks for that. A leader without WallClockTTL answers it at once.
func (l *Leases) AwaitOverdue(ctx context.Context) error {
	_, err := l.Ask(ctx, false, nil)
	return err
}

// serveLocally confirms that this member is the leader, and then answers. It asks the lessor first, because a lease may
// move from there to the disk.
//
// If it knows a lease, its answer is valid, because this member has applied every grant and
// revoke that was acknowledged earlier. If a lease is unknown, serveLocally waits until everything
// that was committed before the call has been applied, and asks again. It does not wait for known
// leases, because they must not expire during a slow apply while clients are keeping them alive.
// A look always waits, because its caller may have seen on a follower that the lease's keys are gone.
func (l *Leases) serveLocally(ctx context.Context, keepAlive bool, ids []kv.LeaseID) ([]State, error) {
	index, term, err := l.cfg.Node.ReadIndex(ctx)
	if err != nil {
		return nil, err
	}
	if len(ids) == 0 {
		if err := l.cfg.Node.WaitApplied(ctx, l.cfg.Ctx, index); err != nil {
			return nil, err
		}
		if err := l.lessor.AwaitOverdue(ctx, term); err != nil || !l.usesDisk() {
			return nil, err
		}
		return nil, l.expirer.awaitOverdue(ctx, term)
	}
	var states []State
	if keepAlive {
		states, err = l.keepAlive(ctx, term, ids, nil, l.extendUnread)
		if err == nil && !slices.Contains(states, State{}) {
			return states, nil
		}
	}
	if err := l.cfg.Node.WaitApplied(ctx, l.cfg.Ctx, index); err != nil {
		return nil, err
	}
	if keepAlive {
		return l.keepAlive(ctx, term, ids, states, l.extendFound)
	}
	if states, err = l.lessor.Look(term, ids); err != nil {
		return nil, err
	}
	return states, l.askDisk(ctx, term, ids, states, l.look)
}

// keepAlive makes one attempt. It keeps what an earlier one has returned for keys with a TTL.
func (l *Leases) keepAlive(ctx context.Context, term uint64, ids []kv.LeaseID, earlier []State, extend diskAnswer) ([]State, error) {
	states, err := l.lessor.KeepAlive(ctx, term, ids)
	if err != nil {
		return nil, err
	}
	for i, s := range earlier {
		if s.Own {
			states[i] = s
		}
	}
	return states, l.askDisk(ctx, term, ids, states, extend)
}

// Serve serves a request from another member, which considers this member the leader.
func (l *Leases) Serve(ctx context.Context, req *peerpb.LeasesRequest) (*peerpb.LeasesResponse, error) {
	if len(req.GetIds()) > MaxIDs {
		return nil, fmt.Errorf("%w: the request has %d leases; the limit is %d", kv.ErrInvalidArgument, len(req.GetIds()), MaxIDs)
	}
	ids := make([]kv.LeaseID, len(req.GetIds()))
	for i, id := range req.GetIds() {
		ids[i] = kv.LeaseID(id)
	}
	states, err := l.serveLocally(ctx, req.GetKeepAlive(), ids)
	if err != nil {
		return nil, err
	}
	out := &peerpb.LeasesResponse{Leases: make([]*peerpb.LeaseState, len(states))}
	for i, s := range states {
		out.Leases[i] = &peerpb.LeaseState{TtlMs: s.TTL.Milliseconds(), RemainingMs: s.Remaining.Milliseconds(), Pending: s.Pending, Own: s.Own}
	}
	return out, nil
}
