package lease

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/internal/base/failing"
	"github.com/replkv/replkv/internal/base/hidden"
	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/internal/codec/leasetable"
	"github.com/replkv/replkv/internal/member/consensus"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/transport/peerpb"
)

// Peers sends requests to the other members. *transport.Transport implements it.
type Peers interface {
	Leases(ctx context.Context, id, addr string, req *peerpb.LeasesRequest) (*peerpb.LeasesResponse, error)
}

// Leases handles lease requests on every member. Only the leader's Lessor can answer them, so the
// other members forward them to the leader.
type Leases struct {
	KeepAlives, Looks *Calls // KeepAlives keeps leases alive; Looks only reads their state

	ctx     context.Context // the member's context
	node    *consensus.Node
	state   *store.Store
	peers   Peers
	lessor  *Lessor
	failing *failing.Board

	clocked atomic.Bool // the lessor knows that the log has a running time

	archive  func()       // see NewLeases
	archived atomic.Int64 // the running time when archive was last called
}

const undecided = "could not renew or revoke leases"

// archiveEvery is how far the running time may advance in a store without writes before its archive must have it. A
// restore adds at most that much to a lease.
const archiveEvery = 10 * time.Minute

// NewLeases returns Leases that stop when ctx, the member's context, is done. They call archive before an entry that
// an archive should get although it changes no key or lease. wallClock is replkv.Config.WallClockTTL.
func NewLeases(ctx context.Context, node *consensus.Node, state *store.Store, peers Peers, board *failing.Board, archive func(), wallClock bool) *Leases {
	l := &Leases{ctx: ctx, node: node, state: state, peers: peers, failing: board, archive: archive}
	l.lessor = New(l.decide, &hidden.Of(state).Table)
	l.lessor.hurries = wallClock
	calls := func(keepAlive bool) *Calls {
		return NewCalls(ctx, func(ctx context.Context, ids []kv.LeaseID) ([]State, error) { return l.Ask(ctx, keepAlive, ids) })
	}
	l.KeepAlives, l.Looks = calls(true), calls(false)
	return l
}

// Run starts the goroutines by passing them to background. Keys with a TTL expire only if hasRoom allows it.
func (l *Leases) Run(background func(func()), hasRoom func(keys, keyBytes uint64) bool) {
	l.lessor.hasRoom = hasRoom
	background(func() { l.lessor.Run(l.ctx) })
	background(l.KeepAlives.Run)
	background(l.Looks.Run)
}

// Update starts the lessor if this member is the leader and has applied a command from its own
// term, and therefore everything from earlier terms. It stops the lessor if this member is no
// longer the leader. Call Update after each apply and after each change of leader.
func (l *Leases) Update() {
	has := l.lessor.Term() // must be read before the state; if the lessor is active in a term, this member has applied a command from that term
	if has != 0 && !l.node.Leads(has) {
		l.lessor.End(has)
		l.failing.Report(undecided, nil)
	}
	st := l.state.State()
	if st.Format() >= command.Format4 && !l.clocked.Swap(true) {
		l.lessor.StartClock()
	}
	term := st.CommandTerm
	if term == has || !l.node.Leads(term) || !l.node.LeasesSettled(term) {
		return
	}
	l.lessor.Begin(term, *hidden.Of(&st))
}

// Record commits the time that each lease has left, so that the next leader goes on from there. It returns when that is
// done, has failed, or ctx is done, and at once on a follower.
func (l *Leases) Record(ctx context.Context) {
	l.archived.Store(-int64(archiveEvery))
	select {
	case <-l.lessor.Record():
	case <-ctx.Done():
	case <-l.ctx.Done():
	}
}

// Changed implements store.Options.OnLease.
func (l *Leases) Changed(id kv.LeaseID, x store.Lease, there bool) {
	l.lessor.Changed(leasetable.Lease{ID: id, Generation: x.Generation, TTL: x.TTL, Remaining: x.Remaining, Since: *hidden.Of(&x), Keys: x.Keys}, there)
}

// decide implements Log. The operations do not need a session, because applying one twice is
// harmless: a revoked lease no longer exists, and a renewal sets the same remaining time again.
func (l *Leases) decide(ctx context.Context, term uint64, ds []Decision) ([]bool, error) {
	raw := command.AppendBatchHeader(nil, command.NoSession, 0, 0, len(ds))
	for _, d := range ds {
		op := command.Op{Kind: command.Renew, Lease: uint64(d.ID), Term: term, Generation: d.Generation, TTL: command.Millis(d.Remaining)}
		if d.Revoke {
			op.Kind, op.TTL = command.Revoke, 0
		}
		raw = command.AppendOp(raw, &op)
	}
	st := l.state.State()
	if now := int64(hidden.Of(&st).Running) * int64(time.Millisecond); now-l.archived.Load() >= int64(archiveEvery) {
		l.archived.Store(now)
		l.archive()
	}
	a := l.node.Submit(ctx, raw)
	if ctx.Err() == nil && l.node.Leads(term) { // otherwise, the next leader decides
		l.failing.Report(undecided, a.Err)
	}
	if a.Err != nil {
		return nil, a.Err
	}
	done := make([]bool, len(a.Result.Ops))
	for i := range done {
		done[i] = a.Result.Ops[i].Status == command.OK
	}
	return done, nil
}

// Ask asks the leader about leases. It retries until it receives a response or ctx is done.
func (l *Leases) Ask(ctx context.Context, keepAlive bool, ids []kv.LeaseID) (states []State, err error) {
	_, err = l.node.AtLeader(ctx, func(ctx context.Context, leader consensus.Leader) (err error) {
		if leader.Self {
			states, err = l.serveLocally(ctx, keepAlive, ids)
			return err
		}
		req := &peerpb.LeasesRequest{KeepAlive: keepAlive, Ids: make([]int64, len(ids))}
		for i, id := range ids {
			req.Ids[i] = int64(id)
		}
		resp, err := l.peers.Leases(ctx, leader.ID, leader.Addr, req)
		if err != nil {
			return err
		}
		if len(resp.GetLeases()) != len(ids) {
			return fmt.Errorf("%w: the leader returned %d results for %d leases", kv.ErrCorrupt, len(resp.GetLeases()), len(ids))
		}
		states = make([]State, len(ids))
		for i, x := range resp.GetLeases() {
			states[i] = State{TTL: time.Duration(x.GetTtlMs()) * time.Millisecond, Remaining: time.Duration(x.GetRemainingMs()) * time.Millisecond,
				Pending: x.GetPending()}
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

// serveLocally confirms that this member is the leader, and then asks its lessor.
//
// If the lessor knows a lease, its answer is valid, because this member has applied every grant and
// revoke that was acknowledged earlier. If a lease is unknown, serveLocally waits until everything
// that was committed before the call has been applied, and asks again. It does not wait for known
// leases, because they must not expire during a slow apply while clients are keeping them alive.
// A look always waits, because its caller may have seen on a follower that the lease's keys are gone.
func (l *Leases) serveLocally(ctx context.Context, keepAlive bool, ids []kv.LeaseID) ([]State, error) {
	index, term, err := l.node.ReadIndex(ctx)
	if err != nil {
		return nil, err
	}
	if len(ids) == 0 {
		if err := l.node.WaitApplied(ctx, l.ctx, index); err != nil {
			return nil, err
		}
		return nil, l.lessor.AwaitOverdue(ctx, term)
	}
	ask := func(ids []kv.LeaseID) ([]State, error) {
		if keepAlive {
			return l.lessor.KeepAlive(ctx, term, ids)
		}
		return l.lessor.Look(term, ids)
	}
	states, err := ask(ids)
	if keepAlive && err == nil && !slices.ContainsFunc(states, func(s State) bool { return s == State{} }) {
		return states, nil
	}
	if err := l.node.WaitApplied(ctx, l.ctx, index); err != nil {
		return nil, err
	}
	return ask(ids)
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
		out.Leases[i] = &peerpb.LeaseState{TtlMs: s.TTL.Milliseconds(), RemainingMs: s.Remaining.Milliseconds(), Pending: s.Pending}
	}
	return out, nil
}
