package membership

import (
	"context"
	"fmt"

	"github.com/replkv/replkv/internal/base/dial"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/autopilot"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport/peerpb"
)

// This file leaves all votes to the members that stay, as autopilot/yield.go describes.
//
// While those are no majority of Config.Voters, their leader admits new members, but serves no
// calls. A write would be on too few disks. And a read might be stale, because new replicas that
// cannot reach so few members restore the archive without them.

// yield asks the leader to demote this member and all other voters that do not stay, if the rest
// would have no quorum.
func (g *Group) yield(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, g.allows(timeouts.Yield))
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
	for err == nil {
		switch c := autopilot.NextToYield(g.rows(table)); {
		case c.Kind == autopilot.PromoteSpare:
			spare, _ := table.Find(c.ID)
			table, err = m.giveVote(ctx, table, spare)
		case c.Kind != autopilot.Demote:
			return table, nil
		case c.ID == g.cfg.ID:
			_ = m.transfer(ctx, table, "") // whichever member leads next gets the request again
			err = m.not(kv.ErrNoLeader)
		default:
			if table, err = m.demote(ctx, table, c.ID); err == nil {
				g.cfg.Logger.Warn("made a voter a spare without a successor, so that the others keep a quorum", "peer", c.ID)
			}
		}
	}
	return table, err
}

// setFewVoters changes Standing.FewVoters. Every member keeps it, because any of them may lead next.
func (g *Group) setFewVoters(few bool) {
	if few = few && g.settings.Restores; few != g.standing.get().FewVoters {
		g.standing.change(func(s *autopilot.Standing) { s.FewVoters = few })
		g.flush.Ask()
	}
}

// loadFewVoters continues where the previous start has ended. Config.Voters may have changed since.
func (g *Group) loadFewVoters() {
	table, _ := g.Table() // Status reports an error
	g.applied = table
	g.markedFew = g.cfg.Dir.Marked(datadir.FewVoters)
	g.setFewVoters(autopilot.HasFewVoters(g.markedFew, table, table, g.cfg.Voters))
	if g.markedFew {
		g.flush.Ask()
	}
}

func (g *Group) recordFewVoters() error {
	few := g.standing.get().FewVoters
	if few == g.markedFew {
		return nil
	}
	if err := g.cfg.Dir.SetMark(datadir.FewVoters, few); err != nil {
		return err
	}
	g.markedFew = few
	return nil
}

// CheckMajority returns a kv.ErrNoLeader if this member must serve no calls until more members
// vote. A follower leaves that decision to its leader, whose Config.Voters may be lower.
func (g *Group) CheckMajority() error {
	if !g.standing.get().FewVoters {
		return nil
	}
	if leader, _, self := g.cfg.Node.Leader(); leader != "" && !self {
		return nil
	}
	return fmt.Errorf("%w: voters have stopped without successors, so calls wait until %d members vote", kv.ErrNoLeader, g.cfg.Voters/2+1)
}

// AwaitMajority waits while CheckMajority fails, until ctx or limit is done.
func (g *Group) AwaitMajority(ctx, limit context.Context) error {
	for {
		err := g.CheckMajority()
		if err == nil {
			return nil
		}
		if wait.Pause(ctx, limit.Done(), g.takes(timeouts.PollWaiting)) != nil || limit.Err() != nil {
			return fmt.Errorf("%w (%w)", err, g.cfg.Node.Ended(ctx, limit))
		}
	}
}
