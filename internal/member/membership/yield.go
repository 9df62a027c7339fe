package membership

import (
	"context"
	"fmt"
	"slices"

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
// While they are fewer than autopilot.EnoughVoters, they act like members without a quorum. A write
// would be on too few disks. And new replicas that cannot reach so few members restore the archive
// without them, so a read might be stale, and an upload might fork the archive. The one difference
// is that their leader admits new members, if the archive shows that no restore has taken place.

// yield asks the leader to demote this member and all other voters that do not stay, if the rest
// would have no quorum.
func (g *Group) yield(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, g.allows(timeouts.Resign))
	defer cancel()
	table, err := g.Ask(ctx, &peerpb.ChangeRequest{Kind: peerpb.ChangeKind_CHANGE_YIELD, Id: g.cfg.ID})
	if err != nil {
		g.cfg.Logger.Warn("could not leave the votes to the members that remain", "error", dial.Plain(err))
		return
	}
	_ = g.cfg.Node.WaitApplied(ctx, g.cfg.Ctx, table.Index) // only so that Succeeded need not wait for a read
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

// Configuring must precede each change of the members in the state. After a crash, a state that has
// the demotions no longer shows them, so the mark must be durable first. Every member keeps it,
// because any of them may lead next.
func (g *Group) Configuring(configuration []byte) error {
	c, err := datadir.DecodeConfiguration(configuration)
	if err != nil {
		return err
	}
	return g.followVoters(kv.Membership{Members: datadir.Members(c)})
}

func (g *Group) followVoters(table kv.Membership) error {
	g.fewVoters.Lock()
	defer g.fewVoters.Unlock()
	before := g.applied
	g.applied = kv.Membership{Members: slices.Clone(table.Members)}
	return g.setFewVotersLocked(autopilot.HasFewVoters(g.standing.get().FewVoters, before, table, g.cfg.Voters))
}

// joinFewVoters takes the leader's word, because a snapshot does not show the demotions.
func (g *Group) joinFewVoters(few bool) error {
	g.fewVoters.Lock()
	defer g.fewVoters.Unlock()
	return g.setFewVotersLocked(few)
}

func (g *Group) setFewVotersLocked(few bool) error {
	few = few && g.settings.Restores
	g.standing.change(func(s *autopilot.Standing) { s.FewVoters = few })
	if few == g.cfg.Dir.Marked(datadir.FewVoters) {
		return nil
	}
	return g.cfg.Dir.SetMark(datadir.FewVoters, few)
}

// loadFewVoters continues where the previous start has ended. Config.Voters may have changed since.
func (g *Group) loadFewVoters() {
	g.applied, _ = g.Table() // Status reports an error
	few := g.settings.Restores && autopilot.HasFewVoters(g.cfg.Dir.Marked(datadir.FewVoters), g.applied, g.applied, g.cfg.Voters)
	g.standing.change(func(s *autopilot.Standing) { s.FewVoters = few })
}

// checkNotReplaced returns an error unless a leader of too few voters may admit a member, who would
// make it serve again.
func (g *Group) checkNotReplaced(ctx context.Context) error {
	if g.CheckMajority() == nil {
		return nil
	}
	if err := g.cfg.Revival.CheckNotReplaced(ctx); err != nil {
		return fmt.Errorf("%w: too few members vote, and the archive must show that no restore has replaced them: %v", kv.ErrUnsafeChange, err)
	}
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
	return fmt.Errorf("%w: voters have stopped without successors, so calls wait until %d members vote", kv.ErrNoLeader, autopilot.EnoughVoters(g.cfg.Voters))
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
