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
	"github.com/replkv/replkv/internal/member/autopilot"
	"github.com/replkv/replkv/internal/member/consensus"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/internal/rpc/peerlist"
	"github.com/replkv/replkv/kv"
)

// promoter runs on the leader. It updates the configuration when members have new addresses, and makes the
// changes that autopilot.NextChange chooses.
type promoter struct {
	mgr    *Manager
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
	tick := time.NewTicker(s.mgr.takes(timeouts.Round))
	defer tick.Stop()
	for {
		select {
		case <-s.mgr.cfg.Ctx.Done():
			return
		case <-tick.C:
		case <-s.mgr.stir:
		}
		clear(s.failed)
		s.round()
		if s.mgr.cfg.Ctx.Err() != nil {
			return
		}
		for _, what := range []string{notPromoted, notMoved, notReplaced, notKept} {
			s.mgr.cfg.Failing.Report(what, s.failed[what])
		}
	}
}

// round makes at most one change.
func (s *promoter) round() {
	if !s.mgr.cfg.Node.Leading() {
		return
	}
	table, err := s.mgr.Table()
	if err != nil {
		return
	}
	if slices.ContainsFunc(table.Members, func(m kv.Member) bool { return s.move(table, m) }) {
		return
	}
	rows := s.mgr.rows(table)
	s.markUnlisted(table, rows)
	if c := autopilot.NextChange(rows, s.mgr.Wanted()); c != (autopilot.Change{}) {
		s.make(table, c)
	} else {
		s.avoidLeading(table)
	}
}

// markUnlisted looks the name up, if a voter is gone whose vote a spare could take. An answer counts only if it has the
// leader's own address.
func (s *promoter) markUnlisted(table kv.Membership, rows autopilot.Table) {
	mgr := s.mgr
	if !mgr.environment.named() || !slices.ContainsFunc(rows, func(r autopilot.Row) bool { return r.Voter && r.Gone && !r.Silent }) ||
		!slices.ContainsFunc(rows, func(r autopilot.Row) bool { return r.Spare && r.Unready == "" }) {
		return
	}
	if addrs, err := mgr.environment.lookUp(mgr.cfg.Ctx); err == nil && slices.Contains(addrs, mgr.Addr()) {
		for i, m := range table.Members {
			rows[i].Unlisted = !slices.Contains(addrs, mgr.addrOf(m))
		}
	}
}

func (s *promoter) make(table kv.Membership, c autopilot.Change) {
	m, what, level, done, peer := s.mgr.members, notKept, slog.LevelInfo, "", c.ID
	if c.Replaces != "" {
		what, level = notReplaced, slog.LevelWarn
	} else if c.Kind == autopilot.PromoteJoiner {
		what = notPromoted
	}
	s.carryOut(table, what, c.ID, func(ctx context.Context) (after kv.Membership, err error) {
		switch c.Kind {
		case autopilot.PromoteJoiner, autopilot.PromoteSpare:
			done = map[string]string{notKept: "promoted a spare", notReplaced: "promoted a spare to replace a silent voter", notPromoted: "member has caught up and is now a voter"}[what]
			after, err = m.promote(ctx, table, c.ID)
		case autopilot.Demote:
			done = "made a voter a spare"
			if c.ID == s.mgr.cfg.ID {
				done, err = "handed over the leadership, to become a spare", m.transfer(ctx, table, "")
			} else {
				after, err = m.demote(ctx, table, c.ID)
			}
		case autopilot.RemoveSpare:
			done = "removed a silent spare"
			after, err = m.remove(ctx, table, c.ID, false)
		case autopilot.RecordPlan:
			err = m.markSpare(ctx, c.ID, c.Replaces)
		case autopilot.DropPlan:
			err = m.markSpare(ctx, c.ID, "")
		case autopilot.RemoveReplaced:
			done, peer = "removed a silent voter, which a spare has replaced", c.Replaces
			after, err = m.remove(ctx, table, c.Replaces, true)
		}
		if err == nil && done != "" {
			s.mgr.cfg.Logger.Log(ctx, level, done, "peer", peer)
		}
		return after, err
	})
}

// carryOut makes a change if the members are still those in table. With Config.Voters, the next round then begins at once.
func (s *promoter) carryOut(table kv.Membership, what, id string, change func(context.Context) (kv.Membership, error)) bool {
	ctx, cancel := context.WithTimeout(s.mgr.cfg.Ctx, s.mgr.cfg.RequestTimeout)
	defer cancel()
	err := s.mgr.members.exclusively(ctx, func(committed kv.Membership) (err error) {
		if committed.Index == table.Index {
			_, err = change(ctx)
		}
		return err
	})
	if err != nil {
		s.fail(what, id, err)
	} else if s.mgr.manages() {
		wait.Wake(s.mgr.stir)
	}
	return err == nil
}

// avoidLeading implements Config.AvoidLeading.
//
// The member leads only until another voter is up to date. If it is soon elected again, it waits for timeouts.PassOnBack.
func (s *promoter) avoidLeading(table kv.Membership) {
	mgr := s.mgr
	if !mgr.cfg.AvoidLeading || (!mgr.cfg.Node.LastElection().Planned && time.Since(s.passed) < mgr.takes(timeouts.PassOnBack)) ||
		time.Since(s.passed) < mgr.takes(timeouts.PassOn) {
		return
	}
	for _, m := range table.Members {
		if m.Nonvoter || m.ID == mgr.cfg.ID || mgr.members.lacks(m.ID) != "" || mgr.peers.Get(m.ID).Condition.AvoidsLeading {
			continue
		}
		if p := mgr.conditionOf(mgr.cfg.Ctx, m); p.Err == nil && p.Willing() {
			s.passed = time.Now()
			s.carryOut(table, notKept, m.ID, func(ctx context.Context) (kv.Membership, error) {
				if err := mgr.members.transfer(ctx, table, m.ID); err != nil {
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
	if !errors.Is(err, kv.ErrNoLeader) && s.mgr.cfg.Node.Leading() {
		s.failed[what] = fmt.Errorf("member %s: %w", id, err)
	}
}

// move updates a member's address in the configuration. Until that is done, the other members use
// the address that the member has reported to them.
func (s *promoter) move(table kv.Membership, m kv.Member) bool {
	addr, known := s.mgr.reportedAddr(m.ID)
	if !known || addr == m.Addr {
		return false
	}
	if err := peerlist.CheckNewAddr(addr, s.mgr.cfg.OwnDial); err != nil {
		s.fail(notMoved, m.ID, err)
		return false
	}
	if i := slices.IndexFunc(table.Members, func(x kv.Member) bool { return x.Addr == addr }); i >= 0 && s.mgr.manages() && s.mgr.isGone(table.Members[i].ID) {
		return s.carryOut(table, notMoved, m.ID, func(ctx context.Context) (kv.Membership, error) {
			return s.mgr.members.vacate(ctx, table, table.Members[i])
		})
	}
	next, err := nextMove(table, m, s.mgr.reportedAddr)
	if err != nil {
		s.fail(notMoved, m.ID, err)
		return false
	}
	return s.store(table, next.member, next.to)
}

// reportedAddr returns the address that a member, which may be this one, has reported for itself.
func (mgr *Manager) reportedAddr(id string) (addr string, known bool) {
	if id == mgr.cfg.ID {
		return mgr.Addr(), mgr.Addr() != ""
	}
	return mgr.peers.Resolve(id)
}

// store lists a member under addr, and reports whether that has succeeded.
func (s *promoter) store(table kv.Membership, m kv.Member, addr string) bool {
	ctx, cancel := context.WithTimeout(s.mgr.cfg.Ctx, s.mgr.cfg.RequestTimeout)
	defer cancel()
	err := s.mgr.members.moved(ctx, table, m, addr)
	if err == nil {
		s.mgr.cfg.Logger.Info("member has a new address", "peer", m.ID, "from", m.Addr, "to", addr)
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
	if x.ID != m.mgr.cfg.ID {
		cctx, cancel := context.WithTimeout(ctx, m.mgr.timeout())
		_, _, err := m.mgr.cfg.Peers.Confirm(cctx, x.ID, addr, m.mgr.cfg.Node.Raft().CurrentTerm())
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
