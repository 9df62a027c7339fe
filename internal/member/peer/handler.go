// Package peer answers the requests that other members send to this one, apart from raft's own. A
// follower's writes, its requests for a read index and its keep-alives arrive here on the leader.
// Package transport calls the Handler, after it has checked the sender's identity.
//
// Invariant: a forwarded batch is decoded and checked before it is proposed, because an invalid entry
// in the log would stop every member.
package peer

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/member/consensus"
	"github.com/replkv/replkv/internal/member/membership"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport"
	"github.com/replkv/replkv/transport/peerpb"
)

// Handler serves requests from other members. It forwards only Join to the leader: on a
// follower, all other requests that need the leader return an error.
type Handler struct {
	*membership.Manager // serves Hello, Join and Change
	node                *consensus.Node
	leases              Lessor
	maxBatchBytes       int
}

var _ transport.LeaderChecker = (*Handler)(nil)

// Lessor serves requests about leases on the leader. *lease.Leases implements it.
type Lessor interface {
	Serve(ctx context.Context, req *peerpb.LeasesRequest) (*peerpb.LeasesResponse, error)
}

// NewHandler returns a Handler that refuses forwarded batches above maxBatchBytes.
func NewHandler(members *membership.Manager, node *consensus.Node, leases Lessor, maxBatchBytes int) *Handler {
	return &Handler{members, node, leases, maxBatchBytes}
}

// Confirm returns this member's term, and whether it counts as a voter.
func (h *Handler) Confirm(context.Context, uint64) (term uint64, voter bool, err error) {
	term, voter = h.node.Confirm()
	return term, voter, nil
}

// ReadIndex returns the index that a linearizable read on another member must wait for.
func (h *Handler) ReadIndex(ctx context.Context, from transport.Identity, confirmed uint64) (index, term uint64, err error) {
	if err := h.leads(); err != nil {
		return 0, 0, err
	}
	if err := h.CheckMajority(); err != nil {
		return 0, 0, membership.WithOutcome(kv.OutcomeNotDone, err)
	}
	return h.node.ReadIndexFor(ctx, from.From, confirmed)
}

// CheckAppend sees a leader's append before raft does.
func (h *Handler) CheckAppend(ctx context.Context, req *raft.AppendEntriesRequest) error {
	if err := h.node.CheckAppend(ctx, req); err != nil {
		return err
	}
	return h.WelcomeAll(req.Entries)
}

// CheckSnapshot sees a leader's snapshot before raft does.
func (h *Handler) CheckSnapshot(ctx context.Context, req *raft.InstallSnapshotRequest) error {
	return h.node.CheckSnapshot(ctx, req)
}

// Forward proposes a batch on behalf of another member. Because the batch comes from the network,
// Forward decodes and checks it first: an invalid entry in the log would stop every member.
func (h *Handler) Forward(ctx context.Context, from transport.Identity, raw []byte) ([]byte, uint64, error) {
	err := checkBatch(raw, from.From, h.maxBatchBytes)
	if err != nil {
		return nil, 0, &kv.Error{Outcome: kv.OutcomeNotDone, Err: err}
	}
	if err := h.leads(); err != nil {
		return nil, 0, err
	}
	if h.Restored() { // the sender may not know that yet
		if b, _ := command.DecodeBatch(raw); b.Session != command.NoSession && h.LacksVoters() {
			return nil, 0, membership.WithOutcome(kv.OutcomeNotDone, fmt.Errorf("%w: the restored cluster has too few voters", kv.ErrNoLeader))
		}
	}
	a := h.node.Submit(ctx, raw)
	if errors.Is(a.Err, kv.ErrClosed) && h.node.Sealed() { // the sender would take this member for unreachable
		return nil, 0, membership.WithOutcome(kv.OutcomeOf(a.Err), fmt.Errorf("%w: the last leader is stopping", kv.ErrNoLeader))
	}
	if a.Err != nil {
		return nil, 0, a.Err
	}
	return command.AppendResult(nil, a.Result), a.Index, nil
}

// Leases serves lease requests.
func (h *Handler) Leases(ctx context.Context, req *peerpb.LeasesRequest) (*peerpb.LeasesResponse, error) {
	if err := h.leads(); err != nil {
		return nil, err
	}
	if h.node.Sealed() { // the archive would lack a keep-alive
		return nil, &kv.Error{Outcome: kv.OutcomeNotDone, Err: kv.ErrNoLeader}
	}
	if err := h.CheckMajority(); err != nil {
		return nil, membership.WithOutcome(kv.OutcomeNotDone, err)
	}
	return h.leases.Serve(ctx, req)
}

// leads returns an error unless this member is the leader.
func (h *Handler) leads() error {
	if h.node.Raft().State() != raft.Leader {
		return &kv.Error{Outcome: kv.OutcomeNotDone, Err: kv.ErrNoLeader}
	}
	return nil
}

// checkBatch validates a batch from another member. A member may open sessions for itself and for
// remote clients. If it opened one on behalf of another member, that member would conclude that its
// own directory was an old copy, and stop.
func checkBatch(raw []byte, from string, limit int) error {
	if len(raw) > limit {
		return fmt.Errorf("%w: the batch is %d bytes long; the limit is %d bytes", kv.ErrTooLarge, len(raw), limit)
	}
	b, err := command.DecodeBatch(raw)
	if err != nil {
		return fmt.Errorf("%w: %w", kv.ErrInvalidArgument, err)
	}
	sessioned := b.Session != command.NoSession
	err = b.Ops(func(_ int, op *command.Op) error {
		switch op.Kind {
		case command.Set, command.Add, command.Delete, command.DeleteRange, command.Txn, command.Grant, command.Recreate, command.Revoke:
			if sessioned && op.Term == 0 { // only the leader's lessor sets a term, for its own decisions
				return nil
			}
		case command.Compact:
			return nil
		case command.OpenSession:
			if !sessioned && (len(op.Member) == 0 || string(op.Member) == from) {
				return nil
			}
		case command.Epoch: // Admit is not allowed, because only the leader proposes it
			if !sessioned {
				return nil
			}
		}
		return fmt.Errorf("operation %v is not allowed in a forwarded batch", op.Kind)
	})
	if err != nil {
		return fmt.Errorf("%w: %w", kv.ErrInvalidArgument, err)
	}
	return nil
}
