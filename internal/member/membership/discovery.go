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
	g     *Group
	notes place.Notes

	// These belong to one round.
	answers    place.Answers
	identities map[string]transport.Identity // of answers.Peers, by their addresses
	asked      [16]byte                      // the incarnation that answers.Inquiry is about

	restore     *restore // in progress; see restore.go
	incarnation [16]byte // see rejoin
}

func (s *discovery) run() {
	tick := time.NewTicker(s.g.takes(timeouts.Round))
	defer tick.Stop()
	defer s.endRestore()
	for {
		s.round()
		select {
		case <-s.g.cfg.Ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// round asks what place.Next needs to know, and takes one step.
func (s *discovery) round() {
	s.answers, s.identities = place.Answers{Silent: map[string]string{}}, map[string]transport.Identity{}
	for s.g.cfg.Ctx.Err() == nil { // answers that the end of the member has cut short prove nothing
		step, notes := place.Next(s.g.self(), s.notes, &s.answers)
		if step.Action.Asks() {
			s.ask(step)
			continue
		}
		if notes.Sees != s.notes.Sees || s.answers.Inquiry != nil {
			s.g.standing.change(func(st *place.Standing) {
				st.Sees = notes.Sees
				if s.answers.Inquiry != nil {
					st.Suspected = notes.Suspected
				}
			})
		}
		if notes.Rivalry != s.notes.Rivalry {
			s.g.noteRivalry(notes.Rivalry)
		}
		s.notes = notes
		s.take(step)
		return
	}
}

func (s *discovery) take(step place.Step) {
	g := s.g
	var err error
	switch step.Action {
	case place.Wait:
		g.waitFor(step.Why)
	case place.Promise:
		if err = g.cfg.Dir.Identity.SetLineage(step.Lineage); err == nil {
			g.introduce()
		}
	case place.Found:
		err = s.found(step.Voters)
	case place.Restore:
		s.startRestore()
	case place.FoundAlone:
		err = s.foundRestored()
	case place.Join:
		s.endRestore()
		s.join(step.Addrs, step.Why)
	case place.Rejoin:
		s.rejoin(step.Peers)
	case place.Confirm:
		if id := g.cfg.Dir.Identity; !id.Settled() {
			if err = id.Settle(); err == nil {
				s.confirm()
			}
		}
	case place.Introduce:
		for _, p := range step.Peers {
			g.ask(p.ID, p.At)
		}
	case place.Trust, place.Abstain:
		g.standing.change(func(st *place.Standing) { st.Doubt = step.Why })
	case place.Leave:
		g.expel(s.asked, step.Why)
	case place.Retire:
		g.refuse(step.Why)
	case place.Stop:
		err = step.Why
	case place.Abandon:
		err = step.Why
		if failed := g.cfg.Dir.Abandon(); failed != nil {
			err = fmt.Errorf("%w: %w", err, failed)
		}
	case place.CheckGate:
		g.gate.check(g.cfg.Ctx)
	case place.ReportOthers:
		g.standing.change(func(st *place.Standing) { st.Foreign = step.Why })
		g.cfg.Failing.Report("replicas belong to different histories", step.Why)
	}
	if err != nil && g.cfg.Ctx.Err() == nil {
		g.cfg.Fatal(err)
	}
}

func (s *discovery) confirm() { s.g.standing.change(func(st *place.Standing) { st.Unconfirmed = "" }) }

// found makes this member a founder. One from a name may vote at once; see datadir.Dir.FoundPromised.
func (s *discovery) found(voters []kv.Member) (err error) {
	g := s.g
	if g.settings.Search == place.ByList {
		err = g.cfg.Dir.Found(g.cfg.Node.Bootstrap)
	} else if err = g.cfg.Dir.FoundPromised(voters, g.cfg.Node.Bootstrap); err == nil {
		s.confirm()
	}
	if err != nil {
		return fmt.Errorf("found the cluster: %w", err)
	}
	s.founded()
	g.cfg.Logger.Info("founded a new cluster, because all listed members are empty", "members", peerlist.Format(voters...))
	return nil
}

// founded ends what has been failing while this member had no cluster.
func (s *discovery) founded() {
	s.g.introduce()
	s.g.waitFor(nil)
	s.g.cfg.Failing.Report(notJoined, nil)
}

// waitFor records why this member belongs to no cluster yet, or nil once it does.
func (g *Group) waitFor(why error) {
	g.standing.change(func(s *place.Standing) { s.Waits = why })
	g.cfg.Failing.ReportWait("this member belongs to no cluster yet", why)
}
