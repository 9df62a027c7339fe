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
func (mgr *Manager) CheckPeer(id transport.Identity) error {
	if id.From == mgr.cfg.ID {
		return fmt.Errorf("%w: two processes are using the ID %s", kv.ErrStaleIdentity, id.From)
	}
	recorded := store.Claim{Incarnation: id.Incarnation, Since: id.Since, Starts: make([]command.Start, len(id.Starts))}
	for i, s := range id.Starts {
		recorded.Starts[i] = command.Start(s)
	}
	if err := mgr.cfg.Dir.State.Judge(id.From, recorded); err != nil {
		return err
	}
	if how, isNew := mgr.arrival(id.From, recorded); isNew {
		if err := mgr.environment.checkMove(id, how); err != nil {
			return err
		}
	}
	if err := mgr.checkTwin(id); err != nil {
		return err
	}
	mgr.peers.Runs(id.From, id.Release)
	if err := mgr.checkRelease(id.From, id.Release); err != nil {
		return err
	}
	if id.Addr != "" && mgr.peers.RecordAddr(id.From, id.Addr) {
		mgr.cfg.Logger.Debug("found a member", "id", id.From, "addr", id.Addr)
	}
	return nil
}

// arrival reports whether the state lacks a peer's present start.
func (mgr *Manager) arrival(id string, c store.Claim) (_ autopilot.ArrivalKind, isNew bool) {
	if len(c.Starts) == 0 || mgr.cfg.Node.Raft() == nil {
		return 0, false
	}
	if mgr.awaitsData() {
		// An unknown ID gets the benefit of the doubt, which would let in a leader that a copy of the
		// cluster has added. An initial member may have to vote for such a peer, but a newcomer need not.
		isNewcomer := mgr.Joined() && !mgr.isMember(mgr.cfg.ID)
		if _, known := mgr.Resolve(id); known || (isNewcomer && len(mgr.peers.Addrs()) > 0) {
			return autopilot.HasMoved, true
		}
		return autopilot.AddedByLeader, mgr.Joined()
	}
	row, known := mgr.cfg.Dir.State.Member(id)
	if !known || row.Incarnation != c.Incarnation {
		return autopilot.AddedByLeader, true
	}
	return autopilot.HasMoved, row.Start != c.Starts[len(c.Starts)-1]
}

// awaitsData reports whether the state lacks even the list of members.
func (mgr *Manager) awaitsData() bool { return mgr.cfg.Dir.State.State().ConfigIndex == 0 }

// related reports whether a peer belongs to this member's cluster, and not to another lineage.
func (mgr *Manager) related(id transport.Identity) bool {
	return autopilot.SameHistory(mgr.Cluster(), mgr.Lineage(), id.Cluster, id.Lineage)
}

// note records the outcome of a request, unless this member's own closing has ended it.
func (mgr *Manager) note(id string, err error) {
	if !errors.Is(err, raft.ErrTransportShutdown) {
		mgr.peers.Note(id, err)
	}
}

// Reached records the outcome of a request to a member.
func (mgr *Manager) Reached(id string, err error) {
	why := transport.RefusedAs(err)
	if wire.Answered(err) && why == nil && !errors.Is(err, kv.ErrClosed) {
		mgr.peers.Note(id, nil)
	} else {
		mgr.note(id, err)
	}
	if refusesDirectory(why) {
		mgr.standing.change(func(s *autopilot.Standing) { s.Suspected = true })
	}
}

func refusesDirectory(err error) bool {
	return errors.Is(err, kv.ErrRemoved) || errors.Is(err, kv.ErrStaleIdentity)
}

// ask sends a member a request. It returns that member's reason if it refuses this one's directory.
func (mgr *Manager) ask(id, addr string) (refusal error) {
	ctx, cancel := context.WithTimeout(mgr.cfg.Ctx, mgr.timeout())
	defer cancel()
	_, _, err := mgr.cfg.Peers.Confirm(ctx, id, addr, mgr.cfg.Node.Raft().CurrentTerm())
	mgr.Reached(id, err)
	if refusesDirectory(transport.RefusedAs(err)) {
		return transport.RefusedAs(err)
	}
	return nil
}

// works reports whether a leader that has a majority accepts this member.
func (mgr *Manager) works() bool {
	if id, _, _ := mgr.cfg.Node.Leader(); id == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(mgr.cfg.Ctx, mgr.timeout())
	defer cancel()
	return mgr.cfg.Node.Barrier(ctx, mgr.cfg.Ctx) == nil
}

// expel is called once the cluster has refused an incarnation of this directory. With
// Config.Voters, the member asks to join again. Otherwise it stops.
func (mgr *Manager) expel(incarnation [16]byte, why error) {
	switch id := mgr.cfg.Dir.Identity; {
	case incarnation != id.Recorded().Incarnation || mgr.standing.get().Out != nil: // old news
	case mgr.cfg.Voters == 0 || (mgr.Lineage() == [16]byte{} && !mgr.blank()):
		mgr.refuse(why)
	default:
		mgr.setOut(withoutOutcome(why))
		if err := id.Lose(); err != nil {
			mgr.cfg.Fatal(err)
		}
		mgr.cfg.Logger.Warn("the cluster does not accept this directory; asking to join again")
	}
}

// refuse stops this member for good. err must satisfy refusesDirectory. Only refuse adds the
// advice to empty the directory, because a member that keeps running may join again with its data.
func (mgr *Manager) refuse(err error) {
	why := datadir.Stale
	advice := "if the original directory is lost, remove " + mgr.cfg.ID + " from the cluster, empty this directory, and let the member join again"
	if errors.Is(err, kv.ErrRemoved) {
		why = datadir.Removed
		advice = "to add it again, start it with an empty directory and let it join"
	}
	err = withoutOutcome(err)
	if !strings.Contains(err.Error(), " empty ") { // the peer may have given the advice
		err = fmt.Errorf("%w; %s", err, advice)
	}
	first, saveErr := mgr.cfg.Dir.Identity.Refuse(why)
	if saveErr != nil {
		mgr.cfg.Logger.Error("could not record that the cluster has refused this directory", "error", saveErr)
	}
	if first {
		mgr.cfg.Fatal(err)
	}
}
