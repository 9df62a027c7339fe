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

// replace takes the next step in replacing a dead voter with a spare: it records the plan, promotes
// the spare, or removes the voter. The plan is in the state, because a new leader could not tell
// otherwise whether a spare has already taken the voter's place.
func (s *promoter) replace(table kv.Membership) {
	ctx, cancel := context.WithTimeout(s.g.cfg.Ctx, s.g.cfg.RequestTimeout)
	defer cancel()
	step := nextReplacement(s.standings(table))
	var err error
	switch step.action {
	case recordPlan:
		err = s.g.members.markSpare(ctx, step.spare, step.dead)
	case dropPlan:
		err = s.g.members.markSpare(ctx, step.spare, "")
	case promoteSpare:
		err = s.change(ctx, table, peerpb.ChangeKind_CHANGE_PROMOTE, step.spare, "promoted a spare to replace a silent voter")
	case removeVoter:
		err = s.change(ctx, table, peerpb.ChangeKind_CHANGE_REMOVE, step.dead, "removed a silent voter, which a spare has replaced")
	}
	if err != nil {
		s.fail(notReplaced, step.dead, fmt.Errorf("spare %s: %w", step.spare, err))
	}
}

func (s *promoter) standings(table kv.Membership) []standing {
	out, now := make([]standing, len(table.Members)), time.Now()
	for i, m := range table.Members {
		row, _ := s.g.cfg.Dir.State.Member(m.ID)
		out[i] = standing{id: m.ID, voter: !m.Nonvoter, spare: row.Spare, replaces: row.Replaces,
			ready:  m.Nonvoter && s.g.members.lacks(m.ID) == "",
			silent: m.ID != s.g.cfg.ID && !s.g.manages() && s.g.peers.get(m.ID).silent(now, s.g.cfg.ReplaceAfter)}
	}
	return out
}

// change makes a change only if the members are still those in table.
func (s *promoter) change(ctx context.Context, table kv.Membership, kind peerpb.ChangeKind, id, done string) error {
	_, err := s.g.members.step(ctx, &peerpb.ChangeRequest{Kind: kind, Id: id, IfIndex: table.Index}, true)
	if err == nil {
		s.g.cfg.Logger.Warn(done, "peer", id)
	}
	return err
}
