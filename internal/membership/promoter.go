package membership

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/consensus"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport/peerpb"
)

// promoter runs on the leader. It promotes members that have caught up, updates the
// configuration when members have new addresses, and replaces dead voters with spares.
type promoter struct {
	g      *Group
	warned map[string]string // by member: the address that could not be stored, if that was already logged
	kept   map[string]bool   // members that cannot become voters yet, if that was already logged
	stuck  map[string]bool   // spares whose next step has failed, if that was already logged
}

func (s *promoter) run() {
	tick := time.NewTicker(s.g.cfg.ElectionTimeout / 4)
	defer tick.Stop()
	for {
		select {
		case <-s.g.cfg.Ctx.Done():
			return
		case <-tick.C:
		}
		if !s.g.cfg.Node.Leading() {
			continue
		}
		table, err := s.g.Table()
		if err != nil {
			continue
		}
		if changed := slices.ContainsFunc(table.Members, func(m kv.Member) bool { return s.move(table, m) || s.promote(m) }); !changed {
			s.replace(table)
		}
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
	switch {
	case err == nil:
		s.g.cfg.Logger.Info("member has caught up and is now a voter", "peer", m.ID)
		delete(s.kept, m.ID)
	case errors.Is(err, kv.ErrUnsafeChange) && !s.kept[m.ID]:
		s.kept[m.ID] = true // logged only once, because it is retried often
		s.g.cfg.Logger.Warn("member has caught up but cannot become a voter yet", "peer", m.ID, "error", err)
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
	if err := CheckNewAddr(addr, s.g.cfg.OwnDial); err != nil {
		if s.warned[m.ID] != addr {
			s.warned[m.ID] = addr
			s.g.cfg.Logger.Warn("a member's new address is invalid, so the configuration keeps the old address", "id", m.ID, "error", err)
		}
		return false
	}
	for _, x := range table.Members {
		if x.Addr != addr {
			continue
		}
		if s.swapped(table, m) { // raft lists no address twice, so one of them must make room
			return s.store(table, x, placeholder(x.ID))
		}
		if s.warned[m.ID] != addr {
			s.warned[m.ID] = addr
			s.g.cfg.Logger.Warn("a member's new address is already registered to another member, so the configuration keeps the old address; peers can still reach the member",
				"id", m.ID, "addr", addr, "other", x.ID)
		}
		return false
	}
	return s.store(table, m, addr)
}

// swapped reports whether m is in a circle of members that have each moved to the listed address of
// the next.
func (s *promoter) swapped(table kv.Membership, m kv.Member) bool {
	next := m
	for range table.Members {
		addr, _ := s.g.reportedAddr(next.ID)
		i := slices.IndexFunc(table.Members, func(x kv.Member) bool { return x.Addr == addr })
		if i < 0 {
			return false
		}
		if next = table.Members[i]; next.ID == m.ID {
			return true
		}
	}
	return false
}

// reportedAddr returns the address that a member, which may be this one, has reported for itself.
func (g *Group) reportedAddr(id string) (addr string, known bool) {
	if id == g.cfg.ID {
		return g.cfg.Addr, g.cfg.Addr != ""
	}
	return g.peers.resolve(id)
}

// placeholder returns the address under which a member is listed between giving up its old address
// and getting its new one.
func placeholder(id string) string { return id + ".moving.invalid:1" }

// store lists a member under addr, and reports whether that has succeeded.
func (s *promoter) store(table kv.Membership, m kv.Member, addr string) bool {
	ctx, cancel := context.WithTimeout(s.g.cfg.Ctx, s.g.cfg.RequestTimeout)
	defer cancel()
	err := s.g.members.moved(ctx, table, m, addr)
	if err == nil {
		s.g.cfg.Logger.Info("member has a new address", "peer", m.ID, "from", m.Addr, "to", addr)
		delete(s.warned, m.ID)
	} else if !errors.Is(err, kv.ErrNoLeader) && s.warned[m.ID] != addr {
		s.warned[m.ID] = addr
		s.g.cfg.Logger.Warn("cannot store a member's new address", "peer", m.ID, "addr", addr, "error", err)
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
	_, err := m.propose(ctx, func(r *raft.Raft) raft.IndexFuture {
		id, to := raft.ServerID(x.ID), raft.ServerAddress(addr)
		if x.Nonvoter {
			return r.AddNonvoter(id, to, table.Index, consensus.EnqueueTimeout)
		}
		return r.AddVoter(id, to, table.Index, consensus.EnqueueTimeout)
	})
	return err
}
