package membership

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/member/autopilot"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/rpc/wire"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/transport"
)

// This file refuses the directories of peers, and learns that they refuse this member's.

// Starts converts a directory's starts for the transport.
func Starts(starts []command.Start) []transport.Start {
	out := make([]transport.Start, len(starts))
	for i, s := range starts {
		out[i] = transport.Start(s)
	}
	return out
}

// processOf identifies a directory and its start.
func processOf(incarnation [16]byte, starts []transport.Start) string {
	return fmt.Sprint(incarnation, starts)
}

// CheckPeer refuses a peer if, according to this member's applied state, the peer's ID belongs to
// another directory, or the peer does not know the cluster's format.
func (g *Group) CheckPeer(id transport.Identity) error {
	if id.From == g.cfg.ID {
		return fmt.Errorf("%w: two processes are using the ID %s", kv.ErrStaleIdentity, id.From)
	}
	recorded := store.Claim{Incarnation: id.Incarnation, Since: id.Since, Starts: make([]command.Start, len(id.Starts))}
	for i, s := range id.Starts {
		recorded.Starts[i] = command.Start(s)
	}
	if err := g.cfg.Dir.State.Judge(id.From, recorded); err != nil {
		return err
	}
	if how, isNew := g.arrival(id.From, recorded); isNew {
		if err := g.environment.checkMove(id, how); err != nil {
			return err
		}
	}
	if err := g.checkTwin(id); err != nil {
		return err
	}
	g.peers.Runs(id.From, id.Release)
	if err := g.checkRelease(id.From, id.Release); err != nil {
		return err
	}
	if id.Addr != "" && g.peers.FoundAt(id.From, id.Addr) {
		g.cfg.Logger.Debug("found a member", "id", id.From, "addr", id.Addr)
	}
	return nil
}

// arrival reports whether the state lacks a peer's present start.
func (g *Group) arrival(id string, c store.Claim) (_ autopilot.ArrivalKind, isNew bool) {
	if len(c.Starts) == 0 || g.cfg.Node.Raft() == nil {
		return 0, false
	}
	if g.awaitsData() {
		// An unknown ID gets the benefit of the doubt, which would let in a leader that a copy of the
		// cluster has added. A founder may have to vote for such a peer, but a newcomer need not.
		isNewcomer := g.Joined() && !g.isMember(g.cfg.ID)
		if _, known := g.Resolve(id); known || (isNewcomer && len(g.peers.Addrs()) > 0) {
			return autopilot.HasMoved, true
		}
		return autopilot.AddedByLeader, g.Joined()
	}
	row, known := g.cfg.Dir.State.Member(id)
	if !known || row.Incarnation != c.Incarnation {
		return autopilot.AddedByLeader, true
	}
	return autopilot.HasMoved, row.Start != c.Starts[len(c.Starts)-1]
}

// awaitsData reports whether the state lacks even the list of members.
func (g *Group) awaitsData() bool { return g.cfg.Dir.State.State().ConfigIndex == 0 }

// related reports whether a peer belongs to this member's cluster, and not to another lineage.
func (g *Group) related(id transport.Identity) bool {
	return autopilot.SameHistory(g.Cluster(), g.Lineage(), id.Cluster, id.Lineage)
}

// note records the outcome of a request, unless this member's own closing has ended it.
func (g *Group) note(id string, err error) {
	if !errors.Is(err, raft.ErrTransportShutdown) {
		g.peers.Note(id, err)
	}
}

// Reached records the outcome of a request to a member.
func (g *Group) Reached(id string, err error) {
	why := transport.RefusedAs(err)
	if wire.Answered(err) && why == nil && !errors.Is(err, kv.ErrClosed) {
		g.peers.Note(id, nil)
	} else {
		g.note(id, err)
	}
	if refusesDirectory(why) {
		g.standing.change(func(s *autopilot.Standing) { s.Suspected = true })
	}
}

func refusesDirectory(err error) bool {
	return errors.Is(err, kv.ErrRemoved) || errors.Is(err, kv.ErrStaleIdentity)
}

// ask sends a member a request. It returns that member's reason if it refuses this one's directory.
func (g *Group) ask(id, addr string) (refusal error) {
	ctx, cancel := context.WithTimeout(g.cfg.Ctx, g.patience())
	defer cancel()
	_, _, err := g.cfg.Peers.Confirm(ctx, id, addr, g.cfg.Node.Raft().CurrentTerm())
	g.Reached(id, err)
	if refusesDirectory(transport.RefusedAs(err)) {
		return transport.RefusedAs(err)
	}
	return nil
}

// works reports whether a leader that has a majority accepts this member.
func (g *Group) works() bool {
	if id, _, _ := g.cfg.Node.Leader(); id == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(g.cfg.Ctx, g.patience())
	defer cancel()
	return g.cfg.Node.Barrier(ctx, g.cfg.Ctx) == nil
}

// expel is called once the cluster has refused an incarnation of this directory. With
// Config.Voters, the member asks to join again. Otherwise it stops.
func (g *Group) expel(incarnation [16]byte, why error) {
	switch id := g.cfg.Dir.Identity; {
	case incarnation != id.Recorded().Incarnation || g.standing.get().Out != nil: // old news
	case g.cfg.Voters == 0 || (g.Lineage() == [16]byte{} && !g.blank()):
		g.refuse(why)
	default:
		g.setOut(withoutOutcome(why))
		if err := id.Lose(); err != nil {
			g.cfg.Fatal(err)
		}
		g.cfg.Logger.Warn("the cluster does not accept this directory; asking to join again")
	}
}

// refuse stops this member for good. err must satisfy refusesDirectory. Only refuse adds the
// advice to empty the directory, because a member that keeps running may join again with its data.
func (g *Group) refuse(err error) {
	why := datadir.Stale
	advice := "if the original directory is lost, remove " + g.cfg.ID + " from the cluster, empty this directory, and let the member join again"
	if errors.Is(err, kv.ErrRemoved) {
		why = datadir.Removed
		advice = "to add it again, start it with an empty directory and let it join"
	}
	err = withoutOutcome(err)
	if !strings.Contains(err.Error(), " empty ") { // the peer may have given the advice
		err = fmt.Errorf("%w; %s", err, advice)
	}
	first, saveErr := g.cfg.Dir.Identity.Refuse(why)
	if saveErr != nil {
		g.cfg.Logger.Error("could not record that the cluster has refused this directory", "error", saveErr)
	}
	if first {
		g.cfg.Fatal(err)
	}
}
