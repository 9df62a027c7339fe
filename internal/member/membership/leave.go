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
func (mgr *Manager) Stop() {
	voters := slices.DeleteFunc(mgr.Members(), func(m kv.Member) bool { return m.Nonvoter })
	mgr.standing.change(func(s *autopilot.Standing) {
		if !s.Stopping {
			s.Stopping = true
			s.StopBegan = time.Now()
			s.LastVoters = voters
		}
	})
	if !mgr.hasLineage() {
		return
	}
	for _, m := range mgr.Members() {
		if m.ID != mgr.cfg.ID {
			mgr.goodbyes.Add(1)
			mgr.cfg.Go(func() {
				defer mgr.goodbyes.Add(-1)
				mgr.conditionOf(mgr.cfg.Ctx, m) // the request carries the goodbye
			})
		}
	}
}

// AwaitGoodbyes gives the requests of Stop a moment to arrive before the member closes its
// connections. A member that misses one takes the stop for a crash. Most of ctx's time is left for
// the last upload.
func (mgr *Manager) AwaitGoodbyes(ctx context.Context) {
	limit := mgr.takes(timeouts.PollPeer)
	if end, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(end)/4)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for mgr.goodbyes.Load() > 0 && mgr.cfg.Ctx.Err() == nil && wait.Pause(ctx, nil, time.Millisecond) == nil {
	}
}

// Stopping reports whether Stop has been called.
func (mgr *Manager) Stopping() bool { return mgr.standing.get().Stopping }

// leave records on the leader that a member is stopping. It returns notYet while that member should
// keep running.
func (m *members) leave(table kv.Membership, req *peerpb.ChangeRequest) error {
	m.mgr.peers.Stops(req.GetId())
	if duty := autopilot.ShutdownDelayOf(m.mgr.rows(table), m.mgr.Wanted(), req.GetId(), req.GetKeepsQuorum()); duty != autopilot.NoDelay {
		return notYet{fmt.Sprintf("%s must keep running, because %v", req.GetId(), duty)}
	}
	return nil
}

// Leave hands this member's vote to a spare, if there is one. It must follow Stop. It gives up if
// there is no leader for a while, and early enough before the end of ctx for a transfer of
// leadership. It returns ErrNoSuccessor if the vote should have moved and has not. If all voters
// without disks are stopping, it then yields its vote. MustLeaveAgain must follow a result of nil.
func (mgr *Manager) Leave(ctx context.Context) error {
	if !mgr.manages() || mgr.standing.get().Out != nil {
		return nil
	}
	table, _ := mgr.Table()
	leader, _, _ := mgr.cfg.Node.Leader()
	noSpare := table.Voters() == len(table.Members) && len(table.Members) <= mgr.cfg.Voters && mgr.newcomer() == ""
	if leader == "" && noSpare && (!mgr.settings.Restores || mgr.shutdownDelay(mgr.lastLook(ctx, false), false) != autopilot.KeepQuorum) {
		return nil
	}
	held, released := mgr.awaitRelease(ctx)
	if released || mgr.cfg.Ctx.Err() != nil {
		return nil
	}
	// The leader's last word may be out of date, for example if the spare has begun to stop since.
	rows := mgr.lastLook(ctx, held)
	duty := mgr.shutdownDelay(rows, held)
	if duty != autopilot.NoDelay && mgr.settings.Restores && mgr.mayElect() && rows.AllStop(mgr.standing.get().LastVoters) {
		mgr.yield(ctx)
	}
	if duty != autopilot.AwaitSpare && duty != autopilot.KeepQuorum {
		return nil
	}
	advice := "keep the other members running, and start all stopped voters again with their directories"
	if mgr.settings.Restores {
		// After a restore, the old voters would form a second cluster.
		advice += ", unless new members have restored the archive by then"
	}
	return fmt.Errorf("%w: %v; %s", ErrNoSuccessor, duty, advice)
}

// shutdownDelay decides from the result of lastLook. A quorum that is lost already is no reason to
// keep running, unless this member was told to wait in order to keep it.
func (mgr *Manager) shutdownDelay(rows autopilot.Table, held bool) autopilot.ShutdownDelay {
	return autopilot.ShutdownDelayOf(rows, mgr.cfg.Voters, mgr.cfg.ID, mgr.settings.Restores && (held || rows.HasQuorum()))
}

// lastLook asks all members instead of the leader.
func (mgr *Manager) lastLook(ctx context.Context, held bool) autopilot.Table {
	look, cancel := context.WithTimeout(ctx, mgr.allows(timeouts.LastLook))
	defer cancel()
	rows, answers := mgr.askRows(look, slices.DeleteFunc(mgr.Members(), func(m kv.Member) bool { return m.ID == mgr.cfg.ID }))
	// The others may be busy although this process is not, so a silent one may need this vote, and
	// cannot replace it.
	hurried := ctx.Err() != nil && mgr.cfg.Busy.Allowance() > 0
	late := hurried || look.Err() != nil
	for i := range rows { // only the leader knows who refuses entries, so its objection stands while that is possible
		rows[i].DiskFull = held && condition.Decode(answers[i]).Grade.NeedsRepair()
		rows[i].Expected = mgr.expects(rows[i])
		if rows[i].Gone && late && mgr.peers.Get(rows[i].ID).Err == nil { // it had no time to answer
			rows[i].Gone = false
			rows[i].DiskFull = true
			rows[i].Stopping = mgr.peers.Get(rows[i].ID).Stopping
			rows[i].Healthy = rows[i].Healthy && (held || hurried) // silence alone makes no spare a successor
		}
	}
	return append(rows, autopilot.Row{ID: mgr.cfg.ID, Voter: mgr.cfg.Node.IsVoter(mgr.cfg.ID), Stopping: true})
}

// awaitRelease asks the leader until that lets this member go. held is true if a leader has told it
// to wait.
func (mgr *Manager) awaitRelease(ctx context.Context) (held, released bool) {
	end, limited := ctx.Deadline()
	if limited {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, end.Add(-min(mgr.allows(timeouts.Resign), time.Until(end)/2)))
		defer cancel()
	}
	ctx, alone := context.WithCancel(ctx)
	defer alone()
	mgr.cfg.Go(func() { // the leader may stop without an answer
		for wait.Pause(ctx, nil, mgr.takes(timeouts.PollWaiting)) == nil {
			if !mgr.anyStays() {
				alone()
			} else if mgr.cfg.Node.Sealed() && !mgr.LeadsLast() { // it would refuse the writes of a newcomer
				_ = mgr.Resign(ctx) // it fails only if ctx is done
			}
		}
	})
	req := &peerpb.ChangeRequest{Kind: peerpb.ChangeKind_CHANGE_LEAVE, Id: mgr.cfg.ID}
	var attempts autopilot.LeaveAttempts
	for began := mgr.leavingSince(); ; wait.Pause(ctx, nil, mgr.takes(timeouts.PollMemory)) {
		timeout := mgr.allows(timeouts.Gone)
		left := keepQuorumFor - time.Since(began)
		if req.KeepsQuorum = mgr.settings.Restores && (limited || left > 0); req.KeepsQuorum && !limited {
			timeout = min(timeout, left+mgr.takes(timeouts.AnswerEarly))
		}
		attempt, cancel := context.WithTimeout(ctx, timeout)
		_, err := mgr.Ask(attempt, req)
		cancel()
		if err == nil {
			return attempts.ToldToWait, req.KeepsQuorum == mgr.settings.Restores
		}
		told := errors.Is(err, kv.ErrUnsafeChange)
		again := attempts.ShouldRetry(told, !told && ctx.Err() == nil && mgr.works(), mgr.mayElect())
		if !again || ctx.Err() != nil || mgr.cfg.Ctx.Err() != nil {
			if mgr.anyStays() {
				mgr.cfg.Logger.Warn("stopping without a successor", "error", dial.Plain(err))
			}
			return attempts.ToldToWait, false
		}
	}
}

// expects reports whether another member is a spare, or has become a voter since Stop, and has
// answered since then without saying goodbye. If it has crashed, it comes back with data that keeps
// the next replicas from restoring. The same holds for an older voter, and for a member that was
// down before Stop. But those may be dead for good, and the wait takes time from the last upload.
func (mgr *Manager) expects(r autopilot.Row) bool {
	s, p := mgr.standing.get(), mgr.peers.Get(r.ID)
	_, voted := kv.Membership{Members: s.LastVoters}.Find(r.ID)
	return s.Stopping && !voted && (r.Spare || r.Voter) && !p.Contact.Before(s.StopBegan) && !p.Stopping
}

// anyStays reports whether another member has not said goodbye.
func (mgr *Manager) anyStays() bool {
	stays := func(id string) bool { return id != "" && id != mgr.cfg.ID && !mgr.peers.Get(id).Stopping }
	return stays(mgr.newcomer()) || slices.ContainsFunc(mgr.Members(), func(m kv.Member) bool { return stays(m.ID) })
}

// mayElect reports whether a majority of the voters may be running.
func (mgr *Manager) mayElect() bool {
	voters := mgr.cfg.Node.Voters()
	up := slices.DeleteFunc(slices.Clone(voters), func(v raft.Server) bool { return mgr.peers.Get(string(v.ID)).Err != nil })
	return len(up) > len(voters)/2
}
