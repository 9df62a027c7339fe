package membership

import (
	"context"
	"fmt"
	"time"

	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport/peerpb"
)

// markSpare records that a non-voter is a spare, and which voter it is about to replace, if any.
func (m *members) markSpare(ctx context.Context, id, replaces string) error {
	a := m.g.cfg.Node.Submit(ctx, command.Alone(&command.Op{Kind: command.Spare, Member: []byte(id), Replaces: []byte(replaces)}))
	if a.Err == nil && a.Result.Ops[0].Status != command.OK {
		return m.not(fmt.Errorf("%w: %s cannot be a spare", kv.ErrConflict, id))
	}
	return a.Err
}

// silent reports whether a voter has not answered this leader for ReplaceAfter.
func (s *promoter) silent(m kv.Member) bool {
	p, limit := s.g.peers.get(m.ID), s.g.cfg.ReplaceAfter
	return limit > 0 && !m.Nonvoter && m.ID != s.g.cfg.ID && time.Since(p.contact) > limit && time.Since(p.followed) > limit
}

// replace takes the next step in replacing a dead voter with a spare: it records the plan, promotes
// the spare, or removes the voter. The plan is in the state, because a new leader could not tell
// otherwise whether a spare has already taken the voter's place.
func (s *promoter) replace(table kv.Membership) {
	ctx, cancel := context.WithTimeout(s.g.cfg.Ctx, s.g.cfg.RequestTimeout)
	defer cancel()
	step, spare, dead := s.nextStep(table)
	if step == nil {
		return
	}
	if err := step(ctx); err != nil {
		s.fail(notReplaced, dead, fmt.Errorf("spare %s: %w", spare, err))
	}
}

// nextStep returns nil if there is nothing to do.
func (s *promoter) nextStep(table kv.Membership) (step func(context.Context) error, spareID, deadID string) {
	var ready, silent string
	for _, m := range table.Members {
		row, _ := s.g.cfg.Dir.State.Member(m.ID)
		switch dead, _ := table.Find(row.Replaces); {
		case row.Replaces == "":
		case !m.Nonvoter:
			return s.changing(table, peerpb.ChangeKind_CHANGE_REMOVE, dead.ID, "removed a silent voter, which a spare has replaced"), m.ID, dead.ID
		case s.silent(dead) && s.g.members.lacks(m.ID) == "":
			return s.changing(table, peerpb.ChangeKind_CHANGE_PROMOTE, m.ID, "promoted a spare to replace a silent voter"), m.ID, dead.ID
		default: // nothing has changed yet, and the plan no longer fits
			return s.planning(m.ID, ""), m.ID, dead.ID
		}
		if row.Spare && m.Nonvoter && s.g.members.lacks(m.ID) == "" {
			ready = m.ID
		}
		if s.silent(m) {
			silent = m.ID
		}
	}
	if ready == "" || silent == "" {
		return nil, "", ""
	}
	return s.planning(ready, silent), ready, silent
}

func (s *promoter) planning(spare, replaces string) func(context.Context) error {
	return func(ctx context.Context) error { return s.g.members.markSpare(ctx, spare, replaces) }
}

// changing returns a change that is made only if the members are still those in table.
func (s *promoter) changing(table kv.Membership, kind peerpb.ChangeKind, id, done string) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := s.g.members.step(ctx, &peerpb.ChangeRequest{Kind: kind, Id: id, IfIndex: table.Index}, true)
		if err == nil {
			s.g.cfg.Logger.Warn(done, "peer", id)
		}
		return err
	}
}
