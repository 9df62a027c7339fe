package integrity

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/transport/peerpb"
)

// This file lets the scheduled scrubs of all members share one comparison of the data. Each
// comparison makes every member hash everything, so one for each member would take N*N passes.
//
// A member whose comparison has passed tells the others. Members that were started together also
// scrub together, so a scrub that finds a comparison in progress waits for its result.

// turn is what a member knows about the need for its next scheduled comparison.
type turn struct {
	passed  atomic.Bool // this member has taken part in a comparison that has passed since its last scrub
	claimed atomic.Bool // its scrub is about to compare, or it erases
}

// errGaveWay ends a scheduled scrub that is waiting, so that a requested one can begin.
var errGaveWay = errors.New("a scrub has been requested")

// compareOrAccept is the comparison of a scheduled scrub.
func (s *scrubber) compareOrAccept(ctx context.Context) error {
	c := s.compares
	defer c.turn.claimed.Store(false)
	for began := time.Now(); !c.accepts(); {
		mine := c.claimTurn(ctx)
		switch {
		case c.accepts(): // it has passed during the claim
			return nil
		case mine || s.overdue(began):
			return s.compareNow(ctx)
		case s.callers.Load() > 0:
			return errGaveWay
		}
		if err := wait.Pause(ctx, s.called, s.cfg.takes(timeouts.CompareChains)); err != nil {
			return err
		}
	}
	return nil
}

// overdue reports whether a scrub that has waited since began must compare regardless of others,
// because a member whose disk hangs may compare for good. The wait also puts off the next scrub.
func (s *scrubber) overdue(began time.Time) bool {
	agreed := s.compares.report().DataAgreed
	return time.Since(began) >= s.cfg.ScrubInterval/4 || (!agreed.IsZero() && time.Since(agreed)/2 >= s.cfg.ScrubInterval)
}

// claimTurn reports whether this member may compare the data, because no other one does. This is
// the mutual exclusion of Burns and Lynch. Each member claims its turn before it asks, so of two
// that ask together, at least one sees the other. The lower ID then keeps its claim.
func (c *comparer) claimTurn(ctx context.Context) bool {
	if !c.turn.claimed.Load() && len(c.othersComparing(ctx)) > 0 {
		return false // repeated claims could keep the member that has the turn from ever beginning
	}
	c.turn.claimed.Store(true)
	others := c.othersComparing(ctx)
	if len(others) > 0 && slices.Min(others) < c.cfg.ID {
		c.turn.claimed.Store(false)
	}
	return len(others) == 0 && len(c.busy) == 0
}

func (c *comparer) othersComparing(ctx context.Context) (ids []string) {
	for _, p := range c.cfg.Peers.Conditions(ctx) {
		if p.Comparing {
			ids = append(ids, p.ID)
		}
	}
	return ids
}

// comparing returns condition.Condition.Comparing.
func (c *comparer) comparing() bool { return c.turn.claimed.Load() || len(c.busy) > 0 }

// accepts reports whether a scheduled scrub needs no comparison of its own.
func (c *comparer) accepts() bool { return c.turn.passed.Load() && c.undoubted() }

// undoubted reports whether nothing about this member's state calls for a comparison of its own.
func (c *comparer) undoubted() bool {
	return !c.cfg.Dir.NeedsComparison() && c.cfg.Dir.Require(condition.Grade.MaySend) == nil && c.report().Difference == nil
}

// announcePassed tells the members of a comparison that it has passed. One that misses this makes
// its own.
func (c *comparer) announcePassed(ctx context.Context, a *agreement) {
	c.turn.passed.Store(true)
	req := &peerpb.CompareRequest{Passed: &peerpb.Passed{Items: c.report().Items}}
	ctx, cancel := context.WithTimeout(ctx, c.cfg.allows(1))
	defer cancel()
	wait.All(a.first.answers, func(m answer) (err error) {
		if _, tookPart := a.member(m.ID); tookPart && m.ID != c.cfg.ID {
			_, err = c.cfg.Peers.Compare(ctx, m.Member, req)
		}
		return err
	})
}

// recordPassed takes in another member's announcePassed.
func (c *comparer) recordPassed(p *peerpb.Passed) {
	if !c.undoubted() {
		return
	}
	c.turn.passed.Store(true)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.status.DataAgreed = time.Now()
	c.status.Items = p.GetItems()
	c.dataUnknown = ""
	c.repeats = repeats{}
}
