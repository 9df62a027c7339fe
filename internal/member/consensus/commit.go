package consensus

import (
	"context"
	"errors"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/member/session"
	"github.com/replkv/replkv/kv"
)

// Leader is what this member knows about the leader.
type Leader struct {
	ID, Addr string
	Self     bool // whether this member is the leader
}

// AtLeader calls try with the current leader. It retries until try succeeds, final returns true for
// its error, ctx is done, or this member stops. If the leader changes, it retries immediately.
// maybe is true if a failed attempt may have had an effect.
func (n *Node) AtLeader(ctx context.Context, try func(ctx context.Context, l Leader) error, final func(error) bool) (maybe bool, err error) {
	for {
		l, leadership := n.leader.current()
		if err = n.attempt(ctx, leadership, l, try); err == nil {
			return maybe, nil
		}
		maybe = maybe || kv.OutcomeOf(err) != kv.OutcomeNotDone
		if ctx.Err() != nil || n.cfg.Ctx.Err() != nil || final(err) {
			return maybe, err
		}
		wait.Retry(ctx, leadership.Done())
	}
}

// attempt calls try once. If the leader is another member, try's ctx is canceled when the leader
// changes, because a deposed or unreachable leader may never respond.
func (n *Node) attempt(ctx, leadership context.Context, l Leader, try func(ctx context.Context, l Leader) error) error {
	switch {
	case l.Self:
		return try(ctx, l)
	case l.ID == "":
		return notDone(kv.ErrNoLeader)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(leadership, cancel)()
	err := try(ctx, l)
	if ctx.Err() != nil {
		n.observer.Reached(l.ID, context.Canceled) // this member canceled the request
	} else {
		n.observer.Reached(l.ID, err)
	}
	return err
}

// notDone marks err as the error of a request that has had no effect and never will.
func notDone(err error) error { return &kv.Error{Outcome: kv.OutcomeNotDone, Err: err} }

// Commit sends a batch to the leader, repeatedly if necessary, until the batch is committed or ctx
// is done. Resending the same bytes is safe, because the session applies them only once. If Commit
// fails, maybe reports whether the batch may have been applied.
func (n *Node) Commit(ctx context.Context, raw []byte) (res *command.BatchResult, maybe bool, err error) {
	return n.CommitDraft(ctx, command.Draft{Head: raw}, func(context.Context) error { return nil })
}

// CommitDraft is like Commit. The operations are not read after it has returned. Each attempt
// first calls await, which may hold the batch back from that leader.
func (n *Node) CommitDraft(ctx context.Context, batch command.Draft, await func(context.Context) error) (res *command.BatchResult, maybe bool, err error) {
	maybe, err = n.AtLeader(ctx, func(ctx context.Context, l Leader) (err error) {
		if err := await(ctx); err != nil {
			return notDone(err)
		}
		res, err = n.Send(ctx, l, batch)
		return err
	}, func(err error) bool {
		return kv.OutcomeOf(err) == kv.OutcomeNotDone &&
			(errors.Is(err, errSealed) || errors.Is(err, kv.ErrInvalidArgument) || errors.Is(err, kv.ErrTooLarge) || errors.Is(err, kv.ErrOverloaded))
	})
	switch {
	case err == nil:
		return session.Check(res, maybe)
	case ctx.Err() != nil || n.cfg.Ctx.Err() != nil:
		err = n.Ended(ctx, ctx)
	}
	return nil, maybe, err
}

// Append commits a batch that can safely be applied twice, and returns the index of its entry.
func (n *Node) Append(ctx context.Context, raw []byte) (index uint64, err error) {
	_, err = n.AtLeader(ctx, func(ctx context.Context, l Leader) (err error) {
		if l.Self {
			a := n.Submit(ctx, raw)
			index, err = a.Index, a.Err
		} else {
			_, index, err = n.cfg.Peers.Forward(ctx, l.ID, l.Addr, raw)
		}
		return err
	}, func(error) bool { return false })
	return index, err
}

// Send proposes a batch once, without retrying.
func (n *Node) Send(ctx context.Context, l Leader, batch command.Draft) (*command.BatchResult, error) {
	if l.Self {
		a := n.submit(ctx, batch)
		return a.Result, a.Err
	}
	enc, _, err := n.cfg.Peers.Forward(ctx, l.ID, l.Addr, batch.Encode())
	if err != nil {
		return nil, err
	}
	return command.DecodeResult(enc)
}

// Propose changes raft's configuration and waits for the change to be committed. It returns the
// index of the change's log entry.
func (n *Node) Propose(ctx context.Context, change func(r *raft.Raft) raft.IndexFuture) (uint64, error) {
	var future raft.IndexFuture
	done := make(chan error, 1)
	go func() { // on its own goroutine, because raft may take a while to accept the change
		future = change(n.Raft())
		n.endWithRaft(future)
		// raft sends the entry before it counts by the new configuration, and drops a new voter's answer that arrives in
		// between. Only the answer to another entry makes up for that, and an idle cluster has none.
		n.leader.proposeEpoch(n.Raft().CurrentTerm())
		done <- future.Error()
	}()
	select {
	case err := <-done:
		switch {
		case err == nil:
			return future.Index(), nil
		case definitelyNotDone(err), strings.Contains(err.Error(), "configuration changed since"): // another leader has changed the configuration
			return 0, notDone(kv.ErrNoLeader)
		}
		return 0, err
	case <-ctx.Done():
		return 0, kv.Ended(ctx)
	case <-n.cfg.Ctx.Done():
		return 0, kv.ErrClosed
	}
}
