package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/wait"
	place "github.com/replkv/replkv/internal/member/autopilot"
	"github.com/replkv/replkv/internal/member/consensus"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/internal/rpc/peerlist"
	"github.com/replkv/replkv/kv"
)

// promoter runs on the leader. It updates the configuration when members have new addresses, and makes the
// changes that place.NextChange chooses.
type promoter struct {
	g      *Group
	failed map[string]error // in the current round, by the kind of work
	passed time.Time        // when this member last passed on a leadership that it avoids
}

// The promoter's kinds of work, for Config.Failing.
const (
	notPromoted = "member has caught up but cannot become a voter yet"
	notMoved    = "cannot store a member's new address"
	notReplaced = "cannot replace a silent voter yet"
	notKept     = "cannot keep the number of voters"
)

func (s *promoter) run() {
	tick := time.NewTicker(s.g.takes(timeouts.Round))
	defer tick.Stop()
	for {
		select {
		case <-s.g.cfg.Ctx.Done():
			return
		case <-tick.C:
		case <-s.g.stir:
		}
		clear(s.failed)
		s.round()
		if s.g.cfg.Ctx.Err() != nil {
			return
		}
		for _, what := range []string{notPromoted, notMoved, notReplaced, notKept} {
			s.g.cfg.Failing.Report(what, s.failed[what])
		}
	}
}

// round makes at most one change.
func (s *promoter) round() {
	if !s.g.cfg.Node.Leading() {
		return
	}
	table, err := s.g.Table()
	if err != nil {
		return
	}
	if slices.ContainsFunc(table.Members, func(m kv.Member) bool { return s.move(table, m) }) {
		return
	}
	rows := s.g.rows(table)
	s.markUnlisted(table, rows)
	if c := place.NextChange(rows, s.g.Wanted()); c != (place.Change{}) {
		s.make(table, c)
	} else {
		s.avoidLeading(table)
	}
}

// markUnlisted looks the name up, if a voter is gone whose vote a spare could take. An answer counts only if it has the
// leader's own address.
func (s *promoter) markUnlisted(table kv.Membership, rows place.Table) {
	g := s.g
	if !g.environment.named() || !slices.ContainsFunc(rows, func(r place.Row) bool { return r.Voter && r.Gone && !r.Silent }) ||
		!slices.ContainsFunc(rows, func(r place.Row) bool { return r.Spare && r.Unready == "" }) {
		return
	}
	if addrs, err := g.environment.lookUp(g.cfg.Ctx); err == nil && slices.Contains(addrs, g.Addr()) {
		for i, m := range table.Members {
			rows[i].Unlisted = !slices.Contains(addrs, g.addrOf(m))
		}
	}
}

func (s *promoter) make(table kv.Membership, c place.Change) {
	m, what, level, done, peer := s.g.members, notKept, slog.LevelInfo, "", c.ID
	if c.Replaces != "" {
		what, level = notReplaced, slog.LevelWarn
	} else if c.Kind == place.PromoteJoiner {
		what = notPromoted
	}
	s.carryOut(table, what, c.ID, func(ctx context.Context) (after kv.Membership, err error) {
		switch c.Kind {
		case place.PromoteJoiner, place.PromoteSpare:
			done = map[string]string{notKept: "promoted a spare", notReplaced: "promoted a spare to replace a silent voter", notPromoted: "member has caught up and is now a voter"}[what]
			after, err = m.promote(ctx, table, c.ID)
		case place.Demote:
			done = "made a voter a spare"
			if c.ID == s.g.cfg.ID {
				done, err = "handed over the leadership, to become a spare", m.transfer(ctx, table, "")
			} else {
				after, err = m.demote(ctx, table, c.ID)
			}
		case place.RemoveSpare:
			done = "removed a silent spare"
			after, err = m.remove(ctx, table, c.ID, false)
		case place.RecordPlan:
			err = m.markSpare(ctx, c.ID, c.Replaces)
		case place.DropPlan:
			err = m.markSpare(ctx, c.ID, "")
		case place.RemoveReplaced:
			done, peer = "removed a silent voter, which a spare has replaced", c.Replaces
			after, err = m.remove(ctx, table, c.Replaces, true)
		}
		if err == nil && done != "" {
			s.g.cfg.Logger.Log(ctx, level, done, "peer", peer)
		}
		return after, err
	})
}

// carryOut makes a change if the members are still those in table. With Config.Voters, the next round then begins at once.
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
	} else if s.g.manages() {
		wait.Wake(s.g.stir)
	}
	return err == nil
}

// avoidLeading implements Config.AvoidLeading.
//
// The member leads only until another voter is up to date. If it is soon elected again, it waits for timeouts.PassOnBack.
func (s *promoter) avoidLeading(table kv.Membership) {
	g := s.g
	if !g.cfg.AvoidLeading || (!g.cfg.Node.LastElection().Planned && time.Since(s.passed) < g.takes(timeouts.PassOnBack)) ||
		time.Since(s.passed) < g.takes(timeouts.PassOn) {
		return
	}
	for _, m := range table.Members {
		if m.Nonvoter || m.ID == g.cfg.ID || g.members.lacks(m.ID) != "" || g.peers.Get(m.ID).Condition.AvoidsLeading {
			continue
		}
		if p := g.conditionOf(g.cfg.Ctx, m); p.Err == nil && p.Willing() {
			s.passed = time.Now()
			s.carryOut(table, notKept, m.ID, func(ctx context.Context) (kv.Membership, error) {
				if err := g.members.transfer(ctx, table, m.ID); err != nil {
					return table, fmt.Errorf("pass on the leadership: %w", err)
				}
				return table, nil
			})
			return
		}
	}
}

// fail records why some work for a member has failed, unless the next leader will do it.
func (s *promoter) fail(what, id string, err error) {
	if !errors.Is(err, kv.ErrNoLeader) && s.g.cfg.Node.Leading() {
		s.failed[what] = fmt.Errorf("member %s: %w", id, err)
	}
}

// move updates a member's address in the configuration. Until that is done, the other members use
// the address that the member has reported to them.
func (s *promoter) move(table kv.Membership, m kv.Member) bool {
	addr, known := s.g.reportedAddr(m.ID)
	if !known || addr == m.Addr {
		return false
	}
	if err := peerlist.CheckNewAddr(addr, s.g.cfg.OwnDial); err != nil {
		s.fail(notMoved, m.ID, err)
		return false
	}
	if i := slices.IndexFunc(table.Members, func(x kv.Member) bool { return x.Addr == addr }); i >= 0 && s.g.manages() && s.g.isGone(table.Members[i].ID) {
		return s.carryOut(table, notMoved, m.ID, func(ctx context.Context) (kv.Membership, error) {
			return s.g.members.vacate(ctx, table, table.Members[i])
		})
	}
	next, err := nextMove(table, m, s.g.reportedAddr)
	if err != nil {
		s.fail(notMoved, m.ID, err)
		return false
	}
	return s.store(table, next.member, next.to)
}

// reportedAddr returns the address that a member, which may be this one, has reported for itself.
func (g *Group) reportedAddr(id string) (addr string, known bool) {
	if id == g.cfg.ID {
		return g.Addr(), g.Addr() != ""
	}
	return g.peers.Resolve(id)
}

// store lists a member under addr, and reports whether that has succeeded.
func (s *promoter) store(table kv.Membership, m kv.Member, addr string) bool {
	ctx, cancel := context.WithTimeout(s.g.cfg.Ctx, s.g.cfg.RequestTimeout)
	defer cancel()
	err := s.g.members.moved(ctx, table, m, addr)
	if err == nil {
		s.g.cfg.Logger.Info("member has a new address", "peer", m.ID, "from", m.Addr, "to", addr)
	} else {
		s.fail(notMoved, m.ID, fmt.Errorf("%s: %w", addr, err))
	}
	return err == nil
}

// moved changes a member's address in the configuration, provided that the member responds at the
// address that it has reported.
func (m *members) moved(ctx context.Context, table kv.Membership, x kv.Member, addr string) error {
	if err := m.lock(ctx); err != nil {
		return err
	}
	defer m.unlock()
	if x.ID != m.g.cfg.ID {
		cctx, cancel := context.WithTimeout(ctx, m.g.patience())
		_, _, err := m.g.cfg.Peers.Confirm(cctx, x.ID, addr, m.g.cfg.Node.Raft().CurrentTerm())
		cancel()
		if err != nil {
			return err
		}
	}
	_, err := m.list(ctx, table, x, addr)
	return err
}

// list stores another address for a member.
func (m *members) list(ctx context.Context, table kv.Membership, x kv.Member, addr string) (kv.Membership, error) {
	return m.propose(ctx, func(r *raft.Raft) raft.IndexFuture {
		id, to := raft.ServerID(x.ID), raft.ServerAddress(addr)
		if x.Nonvoter {
			return r.AddNonvoter(id, to, table.Index, consensus.EnqueueTimeout)
		}
		return r.AddVoter(id, to, table.Index, consensus.EnqueueTimeout)
	})
}
