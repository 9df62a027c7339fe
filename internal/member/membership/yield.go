package membership

import (
	"context"
	"fmt"
	"slices"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/autopilot"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/internal/rpc/dial"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport/peerpb"
)

// This file makes the members that stay the only voters, as autopilot/yield.go describes. fewvoters.go
// has the state that follows.

// yield asks the leader to demote this member and all other voters that do not stay, if the rest
// would have no quorum.
func (mgr *Manager) yield(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, mgr.allows(timeouts.Resign))
	defer cancel()
	if _, err := mgr.Ask(ctx, &peerpb.ChangeRequest{Kind: peerpb.ChangeKind_CHANGE_YIELD, Id: mgr.cfg.ID}); err != nil {
		mgr.cfg.Logger.Warn("could not make the members that remain the only voters", "error", dial.Plain(err))
	}
}

// yield serves that request on the leader.
func (m *members) yield(ctx context.Context, table kv.Membership, id string) (_ kv.Membership, err error) {
	mgr := m.mgr
	mgr.peers.Stops(id)
	if !mgr.manages() || !mgr.settings.Restores || !mgr.rows(table).LosesQuorum() {
		return table, nil
	}
	var unmarked []string
	for announced := false; err == nil; {
		rows := mgr.rows(table)
		for i, r := range rows { // so that they are demoted first
			rows[i].Gone = r.Gone || slices.Contains(unmarked, r.ID)
		}
		switch c := autopilot.NextToYield(rows); {
		case c.Kind == autopilot.PromoteSpare:
			spare, _ := table.Find(c.ID)
			table, err = m.giveVote(ctx, table, spare)
		case c.Kind != autopilot.Demote:
			return table, nil
		case c.ID == mgr.cfg.ID:
			_ = m.transfer(ctx, table, "") // whichever member leads next gets the request again
			err = m.not(kv.ErrNoLeader)
		case !announced:
			announced = true
			unmarked, err = mgr.announceYield(ctx, table)
		default:
			if table, err = m.demote(ctx, table, c.ID); err == nil {
				mgr.cfg.Logger.Warn("made a voter a spare without a successor, so that the others keep a quorum", "peer", c.ID)
			}
		}
	}
	return table, err
}

// announceYield marks all voters, and returns those that it cannot reach. The stopping ones need the
// mark too, because the demotions may be interrupted. It fails unless the unmarked voters can be
// demoted before the voters are too few.
func (mgr *Manager) announceYield(ctx context.Context, table kv.Membership) (unmarked []string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, mgr.allows(timeouts.LastLook))
	defer cancel()
	mgr.noteYield(table.Index)
	others := slices.DeleteFunc(mgr.rows(table), func(r autopilot.Row) bool { return r.Self || !r.Voter })
	for i, told := range wait.All(others, func(r autopilot.Row) bool {
		x, _ := table.Find(r.ID)
		return !r.Gone && !r.Failing && mgr.tellOfYield(ctx, table, x) == nil
	}) {
		if !told {
			unmarked = append(unmarked, others[i].ID)
		}
	}
	if len(unmarked) > 1 && table.Voters()-len(unmarked)+1 < autopilot.EnoughVoters(mgr.cfg.Voters) {
		return nil, WithOutcome(kv.OutcomeNotDone, fmt.Errorf("%w: the voters %v do not answer", kv.ErrUnsafeChange, unmarked))
	}
	return unmarked, context.Cause(mgr.cfg.Ctx) // the member stops if it cannot write the mark
}
