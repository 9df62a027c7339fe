package membership

import (
	"context"
	"slices"
	"sync"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/autopilot"
	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport/peerpb"
)

// gate keeps a replica that has just joined from being ready until the next one may be stopped. See
// autopilot.WhyNotReady.
type gate struct {
	mgr       *Manager
	recording sync.Mutex // orders the changes of the mark
}

// close is called before this member records that it has joined.
func (t *gate) close() error {
	if t.mgr.cfg.Voters < autopilot.MinBootstrapVoters || t.mgr.standing.get().Gate == autopilot.GatePassed {
		return nil
	}
	t.mgr.standing.change(func(s *autopilot.Standing) {
		s.Gate = autopilot.GateClosed
		s.NotReadyReason = "it has just joined"
		s.FirstCheckDone = false
	})
	return t.record()
}

// record makes the next start begin with a closed gate, if the gate was closed at the latest look.
func (t *gate) record() error {
	t.recording.Lock()
	defer t.recording.Unlock()
	s := t.mgr.standing.get()
	return t.mgr.cfg.Dir.SetMark(datadir.NeverReady, s.Gate == autopilot.GateClosed && s.NotReadyReason != "")
}

// Admit must be called when the member is about to report that it is ready. It returns false if it
// must not. Until it has returned true once, it asks the voters each time, because the orchestrator
// acts on the first answer.
func (mgr *Manager) Admit(ctx context.Context) bool {
	switch mgr.standing.get().Gate {
	case autopilot.GatePassed:
		return true
	case autopilot.GateClosed:
		if !mgr.gate.check(ctx) {
			return false
		}
	case autopilot.NoGate:
		if mgr.gate.awaitsFirstCheck() {
			return false
		}
	}
	mgr.standing.change(func(s *autopilot.Standing) { s.Gate = autopilot.GatePassed })
	return true
}

// HeldByDispute reports whether a dispute is open, and this member is a new replica whose gate was
// closed at the latest look.
func (mgr *Manager) HeldByDispute() bool {
	s := mgr.standing.get()
	return s.Gate == autopilot.GateClosed && s.NotReadyReason != "" && mgr.gate.disputed()
}

// disputed reports whether a replica that this one may replace could have the only right data.
func (t *gate) disputed() bool { return t.mgr.cfg.Dir.Dispute().IsOpen() && t.succeeds() }

// check reports whether the gate is open, and records why not.
func (t *gate) check(ctx context.Context) bool {
	held, changed := t.holds(ctx), false
	if held == "" && t.disputed() { // last, because the comparison that holds waits for may open a dispute
		held = condition.ErrDisputed.Error()
	}
	t.mgr.standing.change(func(s *autopilot.Standing) {
		changed, s.NotReadyReason = (held == "") != (s.NotReadyReason == ""), held
	})
	if changed {
		t.mgr.cfg.Failing.Report("could not record whether this replica is ready", t.record())
	}
	return held == ""
}

func (t *gate) holds(ctx context.Context) string {
	mgr, s := t.mgr, t.mgr.standing.get()
	if s.MayVote() != nil || s.Registered.IsZero() {
		return "the cluster has not confirmed its directory yet"
	}
	leader, _, leads := mgr.cfg.Node.Leader()
	table, _ := mgr.Table()
	self, _ := table.Find(mgr.cfg.ID)
	switch {
	case !t.succeeds():
		return ""
	case t.awaitsFirstCheck():
		return ErrFirstCheckPending.Error()
	case leads:
		return autopilot.WhyNotReady(mgr.rows(table), mgr.Wanted(), mgr.cfg.ID)
	}
	ctx, cancel := context.WithTimeout(ctx, mgr.timeout())
	defer cancel()
	asked := slices.DeleteFunc(table.Members, func(m kv.Member) bool {
		return m.ID == mgr.cfg.ID || (m.ID != leader && (m.Nonvoter || !self.Nonvoter))
	})
	rows, answers := mgr.askRows(ctx, asked)
	var word autopilot.LeaderReadinessReply
	if i := slices.IndexFunc(asked, func(m kv.Member) bool { return m.ID == leader }); i >= 0 {
		word.Answered = answers[i] != nil
		word.HasResult = answers[i].GetJudgesReadiness()
		word.WhyNotReady = answers[i].GetHolds()
	}
	return autopilot.WhyFollowerNotReady(word, rows, !self.Nonvoter)
}

// succeeds reports whether this member may replace another replica.
func (t *gate) succeeds() bool {
	mgr := t.mgr
	row, _ := mgr.cfg.Dir.State.Member(mgr.cfg.ID)
	return mgr.manages() && (row.Spare || mgr.cfg.Node.IsVoter(mgr.cfg.ID))
}

// askRows asks members for their condition. An answer is nil if the request has failed.
func (mgr *Manager) askRows(ctx context.Context, members []kv.Member) (autopilot.Table, []*peerpb.CompareResponse) {
	answers := wait.All(members, func(m kv.Member) *peerpb.CompareResponse {
		resp, err := mgr.Compare(ctx, m, &peerpb.CompareRequest{})
		if err != nil {
			return nil
		}
		return resp
	})
	rows := make(autopilot.Table, len(members))
	for i, m := range members {
		c := condition.Decode(answers[i])
		row, _ := mgr.cfg.Dir.State.Member(m.ID)
		rows[i] = autopilot.Row{ID: m.ID, Voter: !m.Nonvoter, Spare: m.Nonvoter && row.Spare, Gone: answers[i] == nil, Healthy: c.Grade.MayBePromoted(), Stopping: c.Stopping}
	}
	return rows, answers
}

// Annotate adds to this member's condition what only the manager knows, and records a goodbye. to is
// the member that has asked.
func (mgr *Manager) Annotate(to string, req *peerpb.CompareRequest, resp *peerpb.CompareResponse) {
	resp.Stopping = mgr.standing.get().Stopping
	resp.AvoidsLeading = mgr.cfg.AvoidLeading
	resp.Zone = mgr.cfg.Zone
	if index := req.GetYieldedAt(); index > 0 && mgr.isMember(to) {
		mgr.noteYield(index)
	}
	if req.GetStopping() && mgr.isMember(to) {
		mgr.peers.Stops(to)
		wait.Wake(mgr.stir)
		if leader, _, _ := mgr.cfg.Node.Leader(); leader == to {
			mgr.cfg.Node.ExpectElection()
		}
	}
	if req.GetSubject() != peerpb.Subject_SUBJECT_NONE || !mgr.cfg.Node.Leading() {
		return
	}
	if table, err := mgr.Table(); err == nil {
		resp.JudgesReadiness, resp.Holds = true, autopilot.WhyNotReady(mgr.rows(table), mgr.Wanted(), to)
	}
}
