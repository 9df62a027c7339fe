package integrity

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport/peerpb"
)

// This file keeps the condition.Dispute that all members share. A member tells the others when it
// changes it, and those that miss that hear of it in their next round.

// openDispute returns the error for a dispute that is open, or nil.
func openDispute(d condition.Dispute) error {
	if !d.IsOpen() {
		return nil
	}
	return fmt.Errorf("%w: a dispute is open, and too few independent states agree to end it; it began when %s", kv.ErrCorrupt, d.Text)
}

// learn records what is known of a dispute.
func (c *comparer) learn(d condition.Dispute) error {
	before := c.cfg.Dir.Dispute()
	if before.Merge(d) == before {
		return nil
	}
	err := c.cfg.Dir.MergeDispute(d)
	c.cfg.Failing.Report(notRecorded, err)
	if c.cfg.Dir.Dispute().IsOpen() {
		return err
	}
	if before.IsOpen() {
		c.cfg.Logger.Info("the dispute has ended", "accepted", d.Stage == condition.Accepted)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.repeats = (repeats{})
	if d.Stage == condition.Accepted {
		maps.DeleteFunc(c.differences, func(_ peerpb.Subject, d *difference) bool { return d.disputed })
	}
	return err
}

// announce records a change of the dispute that this member has made, and returns once the others
// have been told. Any of them may be the last one to remain.
func (c *comparer) announce(ctx context.Context, d condition.Dispute) error {
	if known := c.cfg.Dir.Dispute(); known.Merge(d) == known {
		return nil
	}
	err := c.learn(d)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.cfg.ElectionTimeout) // also while this member stops
	defer cancel()
	wait.All(c.cfg.Peers.Members(), func(m kv.Member) (err error) {
		if m.ID != c.cfg.ID {
			_, err = c.cfg.Peers.Compare(ctx, m, &peerpb.CompareRequest{Recorded: d.Encode()})
		}
		return err
	})
	return err
}

// weigh opens or decides a dispute after a round that has found a difference.
//
// A majority may be about other data than the dispute, so it leaves the decision to the comparison
// of all data that follows the repair. The exception is one with a damaged member, whose state will
// be a copy by then.
func (c *comparer) weigh(ctx context.Context, r *round) {
	d := r.dispute
	switch {
	case r.majority == nil:
		d = d.AfterVotes(r.votes, r.finding)
	case slices.ContainsFunc(r.answers, func(a answer) bool { return a.Grade == condition.Damaged && slices.Contains(r.majority, a.ID) }):
		d = d.End(condition.Decided)
	}
	_ = c.announce(ctx, d) // the failure is in the status
}

// accept ends an open dispute if the members that answer have the same data.
func (c *comparer) accept(ctx context.Context) error {
	c.compareChains(ctx) // another member may know of one
	if err := context.Cause(ctx); err != nil {
		return err
	}
	if !c.cfg.Dir.Dispute().IsOpen() && c.dispute() == nil {
		return nil
	}
	_, err := c.data(ctx, toAccept)
	if errors.Is(err, kv.ErrCorrupt) {
		return fmt.Errorf("%w; only data on which the running members agree can be accepted", err)
	}
	return err
}
