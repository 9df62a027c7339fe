package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/autopilot"
	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/internal/rpc/dial"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport/peerpb"
)

// This file hands over the vote of a member that shuts down. See autopilot.ShutdownDelayOf.

// ErrNoSuccessor is described by replkv.ErrNoSuccessor.
var ErrNoSuccessor = errors.New("the member has stopped without a successor")

// keepQuorumFor is how long a member without a deadline keeps the quorum. It fits into Kubernetes'
// grace period.
const keepQuorumFor = 25 * time.Second

// Stop makes this member say that it is stopping. It tells all members, because any of them may
// lead next, and would otherwise report a crash.
func (g *Group) Stop() {
	voters := slices.DeleteFunc(g.Members(), func(m kv.Member) bool { return m.Nonvoter })
	g.standing.change(func(s *autopilot.Standing) {
		if !s.Stopping {
			s.Stopping = true
			s.StopBegan = time.Now()
			s.LastVoters = voters
		}
	})
	if !g.hasLineage() {
		return
	}
	for _, m := range g.Members() {
		if m.ID != g.cfg.ID {
			g.goodbyes.Add(1)
			g.cfg.Go(func() {
				defer g.goodbyes.Add(-1)
				g.conditionOf(g.cfg.Ctx, m) // the request carries the goodbye
			})
		}
	}
}

// AwaitGoodbyes gives the requests of Stop a moment to arrive before the member closes its
// connections. A member that misses one takes the stop for a crash.
func (g *Group) AwaitGoodbyes(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, g.takes(timeouts.PollPeer))
	defer cancel()
	for g.goodbyes.Load() > 0 && g.cfg.Ctx.Err() == nil && wait.Pause(ctx, nil, time.Millisecond) == nil {
	}
}

// Stopping reports whether Stop has been called.
func (g *Group) Stopping() bool { return g.standing.get().Stopping }

// leave records on the leader that a member is stopping. It returns notYet while that member should
// keep running.
func (m *members) leave(table kv.Membership, req *peerpb.ChangeRequest) error {
	m.g.peers.Stops(req.GetId())
	if duty := autopilot.ShutdownDelayOf(m.g.rows(table), m.g.Wanted(), req.GetId(), req.GetKeepsQuorum()); duty != autopilot.NoDelay {
		return notYet{fmt.Sprintf("%s must keep running, because %v", req.GetId(), duty)}
	}
	return nil
}

// Leave hands this member's vote to a spare, if there is one. It must follow Stop. It gives up if
// there is no leader for a while, and early enough before the end of ctx for a transfer of
// leadership. It returns ErrNoSuccessor if the vote should have moved and has not. If all voters
// without disks are stopping, it then yields its vote. MustLeaveAgain must follow a result of nil.
func (g *Group) Leave(ctx context.Context) error {
	if !g.manages() || g.standing.get().Out != nil {
		return nil
	}
	table, _ := g.Table()
	leader, _, _ := g.cfg.Node.Leader()
	noSpare := table.Voters() == len(table.Members) && len(table.Members) <= g.cfg.Voters && g.newcomer() == ""
	if leader == "" && noSpare && (!g.settings.Restores || g.shutdownDelay(g.lastLook(ctx, false), false) != autopilot.KeepQuorum) {
		return nil
	}
	held, released := g.awaitRelease(ctx)
	if released || g.cfg.Ctx.Err() != nil {
		return nil
	}
	// The leader's last word may be out of date, for example if the spare has begun to stop since.
	rows := g.lastLook(ctx, held)
	duty := g.shutdownDelay(rows, held)
	if duty != autopilot.NoDelay && g.settings.Restores && g.mayElect() && rows.AllStop(g.standing.get().LastVoters) {
		g.yield(ctx)
	}
	if duty != autopilot.AwaitSpare && duty != autopilot.KeepQuorum {
		return nil
	}
	advice := "keep the other members running, and start all stopped voters again with their directories"
	if g.settings.Restores {
		// After a restore, the old voters would form a second cluster.
		advice += ", unless new members have restored the archive by then"
	}
	return fmt.Errorf("%w: %v; %s", ErrNoSuccessor, duty, advice)
}

// shutdownDelay decides from the result of lastLook. A quorum that is lost already is no reason to
// keep running, unless this member was told to wait in order to keep it.
func (g *Group) shutdownDelay(rows autopilot.Table, held bool) autopilot.ShutdownDelay {
	return autopilot.ShutdownDelayOf(rows, g.cfg.Voters, g.cfg.ID, g.settings.Restores && (held || rows.HasQuorum()))
}

// lastLook asks all members instead of the leader.
func (g *Group) lastLook(ctx context.Context, held bool) autopilot.Table {
	look, cancel := context.WithTimeout(ctx, g.allows(timeouts.LastLook))
	defer cancel()
	rows, answers := g.askRows(look, slices.DeleteFunc(g.Members(), func(m kv.Member) bool { return m.ID == g.cfg.ID }))
	// The others may be busy although this process is not, so a silent one may need this vote, and
	// cannot replace it.
	hurried := ctx.Err() != nil && g.cfg.Busy.Allowance() > 0
	late := hurried || look.Err() != nil
	for i := range rows { // only the leader knows who refuses entries, so its objection stands while that is possible
		rows[i].DiskFull = held && condition.Decode(answers[i]).Grade.NeedsRepair()
		rows[i].Expected = g.expects(rows[i])
		if rows[i].Gone && late && g.peers.Get(rows[i].ID).Err == nil { // it had no time to answer
			rows[i].Gone = false
			rows[i].DiskFull = true
			rows[i].Stopping = g.peers.Get(rows[i].ID).Stopping
			rows[i].Healthy = rows[i].Healthy && (held || hurried) // silence alone makes no spare a successor
		}
	}
	return append(rows, autopilot.Row{ID: g.cfg.ID, Voter: g.cfg.Node.IsVoter(g.cfg.ID), Stopping: true})
}

// awaitRelease asks the leader until that lets this member go. held is true if a leader has told it
// to wait.
func (g *Group) awaitRelease(ctx context.Context) (held, released bool) {
	end, limited := ctx.Deadline()
	if limited {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, end.Add(-min(g.allows(timeouts.Resign), time.Until(end)/2)))
		defer cancel()
	}
	ctx, alone := context.WithCancel(ctx)
	defer alone()
	g.cfg.Go(func() { // the leader may stop without an answer
		for wait.Pause(ctx, nil, g.takes(timeouts.PollWaiting)) == nil {
			if !g.anyStays() {
				alone()
			} else if g.cfg.Node.Sealed() && !g.LeadsLast() { // it would refuse the writes of a newcomer
				_ = g.Resign(ctx) // it fails only if ctx is done
			}
		}
	})
	req := &peerpb.ChangeRequest{Kind: peerpb.ChangeKind_CHANGE_LEAVE, Id: g.cfg.ID}
	var farewell autopilot.LeaveAttempts
	for began := g.leavingSince(); ; wait.Pause(ctx, nil, g.takes(timeouts.PollMemory)) {
		patience := g.allows(timeouts.Gone)
		left := keepQuorumFor - time.Since(began)
		if req.KeepsQuorum = g.settings.Restores && (limited || left > 0); req.KeepsQuorum && !limited {
			patience = min(patience, left+g.takes(timeouts.AnswerEarly))
		}
		attempt, cancel := context.WithTimeout(ctx, patience)
		_, err := g.Ask(attempt, req)
		cancel()
		if err == nil {
			return farewell.ToldToWait, req.KeepsQuorum == g.settings.Restores
		}
		told := errors.Is(err, kv.ErrUnsafeChange)
		again := farewell.ShouldRetry(told, !told && ctx.Err() == nil && g.works(), g.mayElect())
		if !again || ctx.Err() != nil || g.cfg.Ctx.Err() != nil {
			if g.anyStays() {
				g.cfg.Logger.Warn("stopping without a successor", "error", dial.Plain(err))
			}
			return farewell.ToldToWait, false
		}
	}
}

// expects reports whether another member is a spare, or has become a voter since Stop, and has
// answered since then without saying goodbye. If it has crashed, it comes back with data that keeps
// the next replicas from restoring. The same holds for an older voter, and for a member that was
// down before Stop. But those may be dead for good, and the wait takes time from the last upload.
func (g *Group) expects(r autopilot.Row) bool {
	s, p := g.standing.get(), g.peers.Get(r.ID)
	_, voted := kv.Membership{Members: s.LastVoters}.Find(r.ID)
	return s.Stopping && !voted && (r.Spare || r.Voter) && !p.Contact.Before(s.StopBegan) && !p.Stopping
}

// anyStays reports whether another member has not said goodbye.
func (g *Group) anyStays() bool {
	stays := func(id string) bool { return id != "" && id != g.cfg.ID && !g.peers.Get(id).Stopping }
	return stays(g.newcomer()) || slices.ContainsFunc(g.Members(), func(m kv.Member) bool { return stays(m.ID) })
}

// mayElect reports whether a majority of the voters may be running.
func (g *Group) mayElect() bool {
	voters := g.cfg.Node.Voters()
	up := slices.DeleteFunc(slices.Clone(voters), func(v raft.Server) bool { return g.peers.Get(string(v.ID)).Err != nil })
	return len(up) > len(voters)/2
}
