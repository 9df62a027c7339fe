package integrity

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/kv"
)

// This file draws the conclusions from a comparison of the data that has found no difference. They
// depend on who has taken part.

// agreement sums up the rounds of such a comparison.
type agreement struct {
	first     *round
	members   []condition.Vote // those that have taken part in every round; a state that was a copy in any counts as one
	own       bool             // they include this member
	allVoters bool             // they include this member and all voters
	unknown   string           // why they are not all members
}

func newAgreement(first *round) *agreement {
	return &agreement{first: first, members: slices.Clone(first.votes), own: true, allVoters: true}
}

// add takes in a round, which may be the first.
func (a *agreement) add(r *round) {
	a.unknown, a.own = cmp.Or(a.unknown, r.unknown), a.own && r.own.unknown == nil
	a.allVoters = a.allVoters && a.own && !lacksVoter(r.answers, r.absent)
	if len(r.votes) == 0 {
		return // nobody was asked
	}
	var members []condition.Vote
	for _, v := range r.votes {
		if earlier, ok := a.member(v.ID); ok && !slices.Contains(r.absent, v.ID) {
			v.Sources = slices.Concat(v.Sources, earlier.Sources)
			members = append(members, v)
		}
	}
	a.members = members
}

func (a *agreement) member(id string) (condition.Vote, bool) {
	if i := slices.IndexFunc(a.members, func(v condition.Vote) bool { return v.ID == id }); i >= 0 {
		return a.members[i], true
	}
	return condition.Vote{}, false
}

// decides reports whether it ends the dispute that was open when it began.
func (a *agreement) decides() bool { return a.allVoters && a.first.dispute.YieldsTo(a.members) }

// corroborates reports whether this member agrees with one whose state is independent of its own.
func (a *agreement) corroborates() bool { return a.own && condition.Corroborated(a.members) }

// acceptable reports whether it covers all intact members that were running when it began.
func (a *agreement) acceptable() bool {
	return a.own && !slices.ContainsFunc(a.first.answers, func(m answer) bool {
		_, ok := a.member(m.ID)
		return !ok && m.Err == nil && m.Grade.MaySend()
	})
}

// agreed acts on an agreement that has begun in a generation. It returns an error if a dispute is
// still open.
func (c *comparer) agreed(ctx context.Context, generation uint64, why purpose, a *agreement) (err error) {
	switch {
	case why == toAccept && !a.acceptable():
		return fmt.Errorf("%w: could not compare all running members, so try again: %s", kv.ErrNoLeader, a.unknown)
	case why == toAccept:
		err = c.announce(ctx, a.first.dispute.End(condition.Accepted))
	case a.decides():
		_ = c.announce(ctx, a.first.dispute.End(condition.Decided)) // the failure is in the status
	}
	if a.allVoters {
		if err := c.cfg.FSM.Exclusively(generation, c.cfg.Dir.Compared); !errors.Is(err, ErrReplaced) {
			c.cfg.Failing.Report(notRecorded, errors.Join(err, c.cfg.Dir.DropDamagedStates()))
		}
	}
	if a.corroborates() {
		c.endFirstCheck(generation)
	}
	open := openDispute(c.cfg.Dir.Dispute())
	if a.unknown == "" && open == nil {
		c.announcePassed(ctx, a)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dataUnknown = a.unknown
	if a.unknown != "" {
		c.cfg.Logger.Warn("could not compare the data of all members; their state is unknown", "why", a.unknown)
	} else if open == nil {
		c.status.DataAgreed, c.repeats = time.Now(), repeats{}
	}
	return cmp.Or(err, open)
}
