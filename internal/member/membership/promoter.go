package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/peerlist"
	"github.com/replkv/replkv/internal/member/consensus"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport/peerpb"
)

// promoter runs on the leader. It promotes members that have caught up, updates the
// configuration when members have new addresses, and replaces dead voters with spares.
type promoter struct {
	g      *Group
	failed map[string]error // in the current round, by the kind of work
	passed time.Time        // when this member last passed on a leadership that it avoids
	warned bool             // that Config.Voters has no effect yet
}

// The promoter's kinds of work, for Config.Failing.
const (
	notPromoted = "member has caught up but cannot become a voter yet"
	notMoved    = "cannot store a member's new address"
	notReplaced = "cannot replace a silent voter yet"
	notSeated   = "cannot keep the number of voters"
)

func (s *promoter) run() {
	tick := time.NewTicker(s.g.cfg.ElectionTimeout / 4)
	defer tick.Stop()
	for {
		select {
		case <-s.g.cfg.Ctx.Done():
			return
		case <-tick.C:
		case <-s.g.stir:
		}
		clear(s.failed)
		if s.round(); s.g.cfg.Ctx.Err() != nil {
			return
		}
		for _, what := range []string{notPromoted, notMoved, notReplaced, notSeated} {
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
	if slices.ContainsFunc(table.Members, func(m kv.Member) bool { return s.move(table, m) || s.promote(m) }) || s.seat(table) {
		return
	}
	s.replace(table)
	s.avoidLeading(table)
}

// fail records why some work for a member has failed, unless the next leader will do it.
func (s *promoter) fail(what, id string, err error) {
	if !errors.Is(err, kv.ErrNoLeader) && s.g.cfg.Node.Leading() {
		s.failed[what] = fmt.Errorf("member %s: %w", id, err)
	}
}

// promote turns a non-voter into a voter if it is meant to be one and has caught up.
func (s *promoter) promote(m kv.Member) bool {
	if !m.Nonvoter || !s.g.members.toBeVoter(m.ID) || s.g.members.lacks(m.ID) != "" {
		return false
	}
	ctx, cancel := context.WithTimeout(s.g.cfg.Ctx, s.g.cfg.RequestTimeout)
	defer cancel()
	_, err := s.g.members.change(ctx, &peerpb.ChangeRequest{Kind: peerpb.ChangeKind_CHANGE_PROMOTE, Id: m.ID})
	if err == nil {
		s.g.cfg.Logger.Info("member has caught up and is now a voter", "peer", m.ID)
	} else {
		s.fail(notPromoted, m.ID, err)
	}
	return err == nil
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
	return g.peers.resolve(id)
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
		cctx, cancel := context.WithTimeout(ctx, m.g.cfg.ElectionTimeout)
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
