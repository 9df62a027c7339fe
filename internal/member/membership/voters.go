package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/consensus"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport/peerpb"
)

// This file keeps Config.Voters. The leader takes each step from the table of members alone, so the next leader needs no
// plan to finish a change: it finds one voter too many.

// defaultReplaceAfter can be short, because a replaced member joins again by itself, and keeps its data.
const defaultReplaceAfter = 30 * time.Second

// manages reports whether this member, as the leader, changes the members by itself. Without a lineage it could take an
// old disk for a member of the present history.
func (g *Group) manages() bool { return g.cfg.Voters > 0 && g.hasLineage() }

// Wanted returns how many voters this member keeps as the leader, or 0.
func (g *Group) Wanted() int {
	if !g.manages() {
		return 0
	}
	return g.cfg.Voters
}

func (g *Group) replaceAfter() time.Duration {
	return cmp.Or(g.cfg.ReplaceAfter, max(defaultReplaceAfter, gone*g.cfg.ElectionTimeout))
}

// seat is what decides whether a member votes.
type seat struct {
	id                 string
	self, voter, spare bool
	ready              bool // it may be promoted
	coming             bool // it is ready, or is expected to catch up
	behind             bool // it does not follow the leader, or is unfit
	stopping, silent   bool
}

// reseating is one change of the members.
type reseating struct {
	kind reseatingKind
	id   string
}

type reseatingKind int

const (
	keepSeats reseatingKind = iota
	promoteMember
	demoteMember
	removeMember
)

// nextReseating returns the next step towards want voters. A successor is promoted before a voter is demoted.
func nextReseating(seats []seat, want int) reseating {
	voters := slices.DeleteFunc(slices.Clone(seats), func(s seat) bool { return !s.voter })
	if len(voters) > want {
		slices.Reverse(voters) // of equals, the newest goes
		return reseating{demoteMember, slices.MaxFunc(voters, func(a, b seat) int { return cmp.Compare(a.dispensable(), b.dispensable()) }).id}
	}
	vacant := len(voters) < want || slices.ContainsFunc(voters, func(s seat) bool { return s.silent || s.stopping })
	if i := slices.IndexFunc(seats, func(s seat) bool { return s.spare && s.ready }); i >= 0 && vacant {
		return reseating{promoteMember, seats[i].id}
	}
	if i := slices.IndexFunc(seats, func(s seat) bool { return s.spare && s.silent }); i >= 0 {
		return reseating{removeMember, seats[i].id}
	}
	return reseating{}
}

// dispensable orders voters. The leader comes last among equals, because it must hand over first.
func (s seat) dispensable() (n int) {
	switch {
	case s.silent:
		n = 6
	case s.stopping:
		n = 4
	case s.behind:
		n = 2
	}
	if !s.self {
		n++
	}
	return n
}

// awaitsSuccessor reports whether a stopping member should keep running.
func awaitsSuccessor(seats []seat, want int, id string) bool {
	voters := slices.DeleteFunc(slices.Clone(seats), func(s seat) bool { return !s.voter })
	return slices.ContainsFunc(voters, func(s seat) bool { return s.id == id }) &&
		(len(voters) > want || slices.ContainsFunc(seats, func(s seat) bool { return s.spare && s.coming }))
}

func (g *Group) seats(table kv.Membership) []seat {
	out, now, timeout := make([]seat, len(table.Members)), time.Now(), g.cfg.ElectionTimeout
	for i, m := range table.Members {
		if m.ID == g.cfg.ID {
			out[i] = seat{id: m.ID, self: true, voter: true, stopping: g.stopping.Load()}
			continue
		}
		row, _ := g.cfg.Dir.State.Member(m.ID)
		p := g.peers.get(m.ID)
		fit, stopping := p.condition.Grade.MayBePromoted(), p.leaves(now, timeout)
		out[i] = seat{id: m.ID, voter: !m.Nonvoter, spare: m.Nonvoter && row.Spare, ready: m.Nonvoter && g.members.lacks(m.ID) == "",
			coming: fit && !stopping && !g.isGone(m.ID), behind: !fit || p.caughtUp.IsZero(), stopping: stopping, silent: p.silent(now, g.replaceAfter())}
	}
	return out
}

// seat takes the next step towards Config.Voters, and reports whether there was one.
func (s *promoter) seat(table kv.Membership) bool {
	g, m := s.g, s.g.members
	if !g.manages() {
		if g.cfg.Voters > 0 && !s.warned && !g.Unfinished() {
			s.warned = true
			g.cfg.Logger.Warn("Voters has no effect until the cluster has format 3; call Upgrade, or run \"replkv upgrade\"")
		}
		return false
	}
	step := nextReseating(g.seats(table), g.cfg.Voters)
	if step.kind == keepSeats {
		return false
	}
	s.carryOut(table, notSeated, step.id, func(ctx context.Context) (after kv.Membership, err error) {
		var done string
		switch {
		case step.kind == promoteMember:
			done = "promoted a spare"
			after, err = m.promote(ctx, table, step.id)
		case step.kind == removeMember:
			done = "removed a silent spare"
			after, err = m.remove(ctx, table, step.id, false)
		case step.id == g.cfg.ID:
			done, err = "handed over the leadership, to become a spare", m.transfer(ctx, table, "")
		default:
			done = "made a voter a spare"
			after, err = m.demote(ctx, table, step.id)
		}
		if err == nil {
			g.cfg.Logger.Info(done, "peer", step.id)
		}
		return after, err
	})
	return true
}

// carryOut makes a change if the members are still those in table. After a success, the next round begins at once.
func (s *promoter) carryOut(table kv.Membership, what, id string, change func(context.Context) (kv.Membership, error)) bool {
	ctx, cancel := context.WithTimeout(s.g.cfg.Ctx, s.g.cfg.RequestTimeout)
	defer cancel()
	err := s.g.members.exclusively(ctx, func(committed kv.Membership) (err error) {
		if committed.Index == table.Index {
			_, err = change(ctx)
		}
		return err
	})
	if err != nil {
		s.fail(what, id, err)
	} else {
		wait.Wake(s.g.stir)
	}
	return err == nil
}

// demote turns another voter into a spare.
func (m *members) demote(ctx context.Context, table kv.Membership, id string) (kv.Membership, error) {
	if err := m.keepsQuorum(ctx, table, "", id); err != nil {
		return table, err
	}
	if err := m.markSpare(ctx, id, ""); err != nil {
		return table, err
	}
	return m.propose(ctx, func(r *raft.Raft) raft.IndexFuture {
		return r.DemoteVoter(raft.ServerID(id), table.Index, consensus.EnqueueTimeout)
	})
}

// leave records that a member is stopping. It returns notYet while that member should wait for a successor.
func (m *members) leave(table kv.Membership, id string) error {
	m.g.peers.stops(id)
	if m.g.manages() && awaitsSuccessor(m.g.seats(table), m.g.cfg.Voters, id) {
		return notYet{"no spare has taken over from " + id + " yet"}
	}
	return nil
}

// Stop makes this member tell the others that it is stopping.
func (g *Group) Stop() { g.stopping.Store(true) }

// Annotate adds to this member's condition what only the group knows.
func (g *Group) Annotate(resp *peerpb.CompareResponse) {
	resp.Stopping, resp.AvoidsLeading = g.stopping.Load(), g.cfg.AvoidLeading
}

// Leave hands this member's vote to a spare, if there is one. It must follow Stop. It gives up if there is no leader
// for a while, and early enough before the end of ctx for a transfer of leadership.
func (g *Group) Leave(ctx context.Context) {
	table, _ := g.Table()
	leader, _, _ := g.cfg.Node.Leader()
	if !g.manages() || g.eligibility.out.Load() != nil || leader == "" && table.Voters() == len(table.Members) && len(table.Members) <= g.cfg.Voters {
		return
	}
	if end, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, end.Add(-min(2*g.cfg.ElectionTimeout, time.Until(end)/2)))
		defer cancel()
	}
	for leaderless := 0; ctx.Err() == nil && g.cfg.Ctx.Err() == nil; {
		attempt, cancel := context.WithTimeout(ctx, gone*g.cfg.ElectionTimeout)
		_, err := g.Ask(attempt, &peerpb.ChangeRequest{Kind: peerpb.ChangeKind_CHANGE_LEAVE, Id: g.cfg.ID})
		cancel()
		if err == nil {
			return
		}
		if errors.Is(err, kv.ErrUnsafeChange) || g.works() {
			leaderless = 0
		} else {
			leaderless++
		}
		if ctx.Err() != nil || leaderless > awaitElections || leaderless > 0 && !g.mayElect() {
			g.cfg.Logger.Warn("stopping without a successor", "error", err)
			return
		}
	}
}

// awaitElections is how many of its attempts a stopping member spends on waiting for a leader.
const awaitElections = 3

// mayElect reports whether a majority of the voters may be running.
func (g *Group) mayElect() bool {
	voters := g.cfg.Node.Voters()
	up := slices.DeleteFunc(slices.Clone(voters), func(v raft.Server) bool { return g.peers.get(string(v.ID)).err != nil })
	return len(up) > len(voters)/2
}

// passOnEvery is the least number of election timeouts between two times that a member passes on a leadership that it
// avoids, and was elected to. The followers may have had a reason to replace the other member.
const passOnEvery = 30

// avoidLeading implements Config.AvoidLeading.
func (s *promoter) avoidLeading(table kv.Membership) {
	g := s.g
	if !g.cfg.AvoidLeading || !g.cfg.Node.LastElection().Planned && time.Since(s.passed) < passOnEvery*g.cfg.ElectionTimeout ||
		time.Since(s.passed) < 2*g.cfg.ElectionTimeout {
		return
	}
	for _, m := range table.Members {
		if m.Nonvoter || m.ID == g.cfg.ID || g.members.lacks(m.ID) != "" || g.peers.get(m.ID).condition.AvoidsLeading {
			continue
		}
		if p := g.conditionOf(g.cfg.Ctx, m); p.Err == nil && p.Willing() {
			s.passed = time.Now()
			s.carryOut(table, notSeated, m.ID, func(ctx context.Context) (kv.Membership, error) {
				if err := g.members.transfer(ctx, table, m.ID); err != nil {
					return table, fmt.Errorf("pass on the leadership: %w", err)
				}
				return table, nil
			})
			return
		}
	}
}
