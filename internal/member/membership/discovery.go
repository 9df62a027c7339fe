package membership

import (
	"fmt"
	"time"

	place "github.com/replkv/replkv/internal/member/autopilot"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/internal/rpc/peerlist"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport"
)

// discovery takes the steps that place.Next chooses. questions.go has those that only ask.
type discovery struct {
	mgr   *Manager
	notes place.Notes

	// These belong to one round.
	answers    place.Answers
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

// round asks what place.Next needs to know, and takes one step.
func (s *discovery) round() {
	s.answers, s.identities = place.Answers{Silent: map[string]string{}}, map[string]transport.Identity{}
	for s.mgr.cfg.Ctx.Err() == nil { // answers that the end of the member has cut short prove nothing
		step, notes := place.Next(s.mgr.self(), s.notes, &s.answers)
		if step.Action.Asks() {
			s.ask(step)
			continue
		}
		if notes.Sees != s.notes.Sees || s.answers.Inquiry != nil {
			s.mgr.standing.change(func(st *place.Standing) {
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

func (s *discovery) take(step place.Step) {
	mgr := s.mgr
	var err error
	switch step.Action {
	case place.Wait:
		mgr.waitFor(step.Why)
	case place.Promise:
		if err = mgr.cfg.Dir.Identity.SetLineage(step.Lineage); err == nil {
			mgr.introduce()
		}
	case place.Bootstrap:
		err = s.bootstrap(step.Voters)
	case place.Restore:
		s.startRestore()
	case place.BootstrapAlone:
		err = s.bootstrapRestored()
	case place.Join:
		s.endRestore()
		s.join(step.Addrs, step.Why)
	case place.Rejoin:
		s.rejoin(step.Peers)
	case place.Confirm:
		if id := mgr.cfg.Dir.Identity; !id.Settled() {
			if err = id.Settle(); err == nil {
				s.confirm()
			}
		}
	case place.Introduce:
		for _, p := range step.Peers {
			mgr.ask(p.ID, p.At)
		}
	case place.Trust, place.Abstain:
		mgr.standing.change(func(st *place.Standing) { st.Doubt = step.Why })
	case place.Leave:
		mgr.expel(s.asked, step.Why)
	case place.Retire:
		mgr.refuse(step.Why)
	case place.Stop:
		err = step.Why
	case place.Abandon:
		err = step.Why
		if failed := mgr.cfg.Dir.Abandon(); failed != nil {
			err = fmt.Errorf("%w: %w", err, failed)
		}
	case place.CheckGate:
		mgr.gate.check(mgr.cfg.Ctx)
	case place.ReportOthers:
		mgr.standing.change(func(st *place.Standing) { st.Foreign = step.Why })
		mgr.cfg.Failing.Report("replicas belong to different histories", step.Why)
	}
	if err != nil && mgr.cfg.Ctx.Err() == nil {
		mgr.cfg.Fatal(err)
	}
}

func (s *discovery) confirm() {
	s.mgr.standing.change(func(st *place.Standing) { st.Unconfirmed = "" })
}

// bootstrap makes this member an initial member. One from a name may vote at once; see datadir.Dir.BootstrapPromised.
func (s *discovery) bootstrap(voters []kv.Member) (err error) {
	mgr := s.mgr
	if mgr.settings.Search == place.ByList {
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
	mgr.standing.change(func(s *place.Standing) { s.Waits = why })
	mgr.cfg.Failing.ReportWait("this member belongs to no cluster yet", why)
}
