package membership

import (
	"fmt"
	"time"

	"github.com/replkv/replkv/internal/member/autopilot"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/internal/rpc/peerlist"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport"
)

// discovery takes the steps that autopilot.Next chooses. questions.go has those that only ask.
type discovery struct {
	mgr   *Manager
	notes autopilot.Notes

	// These belong to one round.
	answers    autopilot.Answers
	identities map[string]transport.Identity // of answers.Peers, by their addresses
	asked      [16]byte                      // the incarnation that answers.Inquiry is about

	restore     *restore // in progress; see restore.go
	incarnation [16]byte // see rejoin
}

func (s *discovery) run() {
	tick := time.NewTicker(s.mgr.takes(timeouts.Round))
	defer tick.Stop()
	defer s.endRestore()
	for {
		s.round()
		select {
		case <-s.mgr.cfg.Ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// round asks what autopilot.Next needs to know, and takes one step.
func (s *discovery) round() {
	s.answers, s.identities = autopilot.Answers{Silent: map[string]string{}}, map[string]transport.Identity{}
	for s.mgr.cfg.Ctx.Err() == nil { // answers that the end of the member has cut short prove nothing
		step, notes := autopilot.Next(s.mgr.self(), s.notes, &s.answers)
		if step.Action.Asks() {
			s.ask(step)
			continue
		}
		if notes.Sees != s.notes.Sees || s.answers.Inquiry != nil {
			s.mgr.standing.change(func(st *autopilot.Standing) {
				st.Sees = notes.Sees
				if s.answers.Inquiry != nil {
					st.Suspected = notes.Suspected
				}
			})
		}
		if notes.Rivalry != s.notes.Rivalry {
			s.mgr.noteRivalry(notes.Rivalry)
		}
		s.notes = notes
		s.take(step)
		return
	}
}

func (s *discovery) take(step autopilot.Step) {
	mgr := s.mgr
	var err error
	switch step.Action {
	case autopilot.Wait:
		mgr.waitFor(step.Why)
	case autopilot.Promise:
		if err = mgr.cfg.Dir.Identity.SetLineage(step.Lineage); err == nil {
			mgr.introduce()
		}
	case autopilot.Bootstrap:
		err = s.bootstrap(step.Voters)
	case autopilot.Restore:
		s.startRestore()
	case autopilot.BootstrapAlone:
		err = s.bootstrapRestored()
	case autopilot.Join:
		s.endRestore()
		s.join(step.Addrs, step.Why)
	case autopilot.Rejoin:
		s.rejoin(step.Peers)
	case autopilot.Confirm:
		if id := mgr.cfg.Dir.Identity; !id.Settled() {
			if err = id.Settle(); err == nil {
				s.confirm()
			}
		}
	case autopilot.Introduce:
		for _, p := range step.Peers {
			mgr.ask(p.ID, p.At)
		}
	case autopilot.Trust, autopilot.Abstain:
		mgr.standing.change(func(st *autopilot.Standing) { st.Doubt = step.Why })
	case autopilot.Leave:
		mgr.expel(s.asked, step.Why)
	case autopilot.Retire:
		mgr.refuse(step.Why)
	case autopilot.Stop:
		err = step.Why
	case autopilot.Abandon:
		err = step.Why
		if failed := mgr.cfg.Dir.Abandon(); failed != nil {
			err = fmt.Errorf("%w: %w", err, failed)
		}
	case autopilot.CheckGate:
		mgr.gate.check(mgr.cfg.Ctx)
	case autopilot.ReportOthers:
		mgr.standing.change(func(st *autopilot.Standing) { st.Foreign = step.Why })
		mgr.cfg.Failing.Report("replicas belong to different histories", step.Why)
	}
	if err != nil && mgr.cfg.Ctx.Err() == nil {
		mgr.cfg.Fatal(err)
	}
}

func (s *discovery) confirm() {
	s.mgr.standing.change(func(st *autopilot.Standing) { st.Unconfirmed = "" })
}

// bootstrap makes this member an initial member. One from a name may vote at once; see
// datadir.Dir.BootstrapPromised.
func (s *discovery) bootstrap(voters []kv.Member) (err error) {
	mgr := s.mgr
	if mgr.settings.Search == autopilot.ByList {
		err = mgr.cfg.Dir.Bootstrap(mgr.cfg.Node.Bootstrap)
	} else if err = mgr.cfg.Dir.BootstrapPromised(voters, mgr.cfg.Node.Bootstrap); err == nil {
		s.confirm()
	}
	if err != nil {
		return fmt.Errorf("bootstrap the cluster: %w", err)
	}
	s.bootstrapped()
	mgr.cfg.Logger.Info("bootstrapped a new cluster, because all listed members are empty", "members", peerlist.Format(voters...))
	return nil
}

// bootstrapped ends what has been failing while this member had no cluster.
func (s *discovery) bootstrapped() {
	s.mgr.introduce()
	s.mgr.waitFor(nil)
	s.mgr.cfg.Failing.Report(notJoined, nil)
}

// waitFor records why this member belongs to no cluster yet, or nil once it does.
func (mgr *Manager) waitFor(why error) {
	mgr.standing.change(func(s *autopilot.Standing) { s.Waits = why })
	mgr.cfg.Failing.ReportWait("this member belongs to no cluster yet", why)
}
