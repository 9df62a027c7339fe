package membership

import (
	"context"

	"github.com/replkv/replkv/internal/base/dial"
	"github.com/replkv/replkv/internal/member/autopilot"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport/peerpb"
)

// This file leaves all votes to the members that stay, as autopilot/yield.go describes. fewvoters.go
// has the state that follows.

// yield asks the leader to demote this member and all other voters that do not stay, if the rest
// would have no quorum.
func (g *Group) yield(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, g.allows(timeouts.Resign))
	defer cancel()
	if _, err := g.Ask(ctx, &peerpb.ChangeRequest{Kind: peerpb.ChangeKind_CHANGE_YIELD, Id: g.cfg.ID}); err != nil {
		g.cfg.Logger.Warn("could not leave the votes to the members that remain", "error", dial.Plain(err))
	}
}

// yield serves that request on the leader.
func (m *members) yield(ctx context.Context, table kv.Membership, id string) (_ kv.Membership, err error) {
	g := m.g
	g.peers.Stops(id)
	if !g.manages() || !g.settings.Restores || !g.rows(table).LosesQuorum() {
		return table, nil
	}
	for announced := false; err == nil; {
		switch c := autopilot.NextToYield(g.rows(table)); {
		case c.Kind == autopilot.PromoteSpare:
			spare, _ := table.Find(c.ID)
			table, err = m.giveVote(ctx, table, spare)
		case c.Kind != autopilot.Demote:
			return table, nil
		case c.ID == g.cfg.ID:
			_ = m.transfer(ctx, table, "") // whichever member leads next gets the request again
			err = m.not(kv.ErrNoLeader)
		case !announced:
			announced = true
			err = g.announceYield(ctx, table)
		default:
			if table, err = m.demote(ctx, table, c.ID); err == nil {
				g.cfg.Logger.Warn("made a voter a spare without a successor, so that the others keep a quorum", "peer", c.ID)
			}
		}
	}
	return table, err
}

// announceYield marks this leader and the other voters that stay, before any vote is yielded.
func (g *Group) announceYield(ctx context.Context, table kv.Membership) error {
	g.noteYield(table.Index)
	for _, r := range g.rows(table) {
		if x, _ := table.Find(r.ID); r.Voter && !r.Self && r.Stays() {
			if err := g.tellOfYield(ctx, table, x); err != nil {
				return wrap(kv.OutcomeNotDone, err)
			}
		}
	}
	return context.Cause(g.cfg.Ctx) // the member stops if it cannot write the mark
}
