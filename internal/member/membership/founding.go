package membership

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/replkv/replkv/internal/base/peerlist"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport/peerpb"
)

// choose decides what an empty member with Config.Wait does. If a listed member has data, it asks to
// join that member's cluster. It founds a cluster only if every listed member answers, has no data, and has
// the same list. A majority would not do, because the silent member may be the one with the data. Equal
// lists keep two overlapping groups from founding two clusters at the same time.
func (s *discovery) choose() {
	g := s.g
	greetings := s.hello()
	running := slices.DeleteFunc(slices.Clone(greetings), func(x greeting) bool {
		return x.id.Cluster == [16]byte{} || x.id.Cluster == g.cfg.Dir.Identity.Foundable() && !x.resp.GetRunning()
	})
	if len(running) == 0 {
		s.viewArchive()
	}
	missing, founders := s.missingFounders(greetings), byID(g.cfg.First)
	if len(missing) > 0 {
		founders = nil
	}
	begun := slices.ContainsFunc(greetings, func(x greeting) bool { return x.id.Cluster != [16]byte{} && x.id.From == byID(g.cfg.First)[0].ID })
	switch {
	case len(running) > 0:
		s.joinRunning(running)
	case s.turnsToArchive(founders, begun):
	case len(missing) > 0:
		g.waitFor(errors.New("a new cluster is founded once every listed member answers that it is empty: " + strings.Join(missing, ", ")))
	case g.cfg.Ctx.Err() == nil:
		g.found(g.cfg.First, func() error { return g.cfg.Dir.Found(g.cfg.Node.Bootstrap) })
	}
}

// missingFounders describes the listed members that keep this one from founding the cluster.
func (s *discovery) missingFounders(greetings []greeting) (out []string) {
	for _, m := range s.g.cfg.First {
		if m.ID == s.g.cfg.ID {
			continue
		}
		i := slices.IndexFunc(greetings, func(x greeting) bool { return x.addr == m.Addr })
		if i < 0 {
			out = append(out, fmt.Sprintf("%s does not answer at %s", m.ID, m.Addr))
			continue
		}
		x := greetings[i]
		theirs := TableOf(&peerpb.ChangeResponse{Members: x.resp.GetMembers()}).Members
		switch unready := replicaOf(x.id, x.resp).unready(s.g.archiveView()); {
		case x.id.From != m.ID:
			out = append(out, fmt.Sprintf("%s answers at %s instead of %s", x.id.From, m.Addr, m.ID))
		case x.id.Cluster == [16]byte{} && unready != "":
			out = append(out, unready)
		case x.id.Cluster == [16]byte{} && !slices.Equal(byID(theirs), byID(s.g.cfg.First)):
			out = append(out, fmt.Sprintf("%s has a different list, %q", m.ID, peerlist.Format(theirs...)))
		}
	}
	return out
}

func byID(members []kv.Member) []kv.Member {
	return slices.SortedFunc(slices.Values(members), func(a, b kv.Member) int { return cmp.Compare(a.ID, b.ID) })
}

var errNotAdmitted = errors.New("the cluster exists already, and has not admitted this member yet")

// sameHistory returns the members that an empty one may ask to join. If they belong to several histories, and only one of
// those has a leader, it returns the members of that one.
func sameHistory(running []greeting, byLeader bool) ([]greeting, error) {
	differs := func(a, b greeting) bool {
		return a.id.Cluster != b.id.Cluster || a.id.Lineage != b.id.Lineage && a.id.Lineage != [16]byte{} && b.id.Lineage != [16]byte{}
	}
	for _, x := range running {
		i := slices.IndexFunc(running, func(y greeting) bool { return differs(x, y) })
		if i < 0 {
			continue
		}
		led := slices.DeleteFunc(slices.Clone(running), func(y greeting) bool { return y.resp.GetLeaderId() == "" })
		if y := running[i]; len(led) == 0 || len(led) == len(running) || !byLeader && x.id.Cluster != y.id.Cluster {
			return nil, fmt.Errorf("%s and %s belong to different clusters: stop the members of the wrong one, or take them off the list",
				min(x.id.From, y.id.From), max(x.id.From, y.id.From))
		}
		return sameHistory(led, byLeader)
	}
	return running, nil
}

// joinRunning asks members that have data to add this one.
func (s *discovery) joinRunning(running []greeting) {
	s.endRestore()
	running, err := sameHistory(running, s.g.cfg.Voters > 0)
	if err != nil {
		s.g.waitFor(err)
		return
	}
	var addrs []string
	for _, x := range running {
		addrs = append(addrs, x.addr)
	}
	slices.Sort(addrs)
	if why := s.g.waiting.Load(); why == nil || !errors.Is(*why, errNotAdmitted) {
		s.g.waitFor(nil) // from here on, join logs what fails
		s.g.waiting.Store(&errNotAdmitted)
	}
	s.join(addrs)
}

// notAdmitted records why an attempt to join has failed. It does not wrap err, because calls on this member
// must not match another member's error.
func (g *Group) notAdmitted(err error) {
	g.waiting.Store(new(fmt.Errorf("%w: %v", errNotAdmitted, err)))
	g.refused.Store(&err)
}

// Refused returns why the latest attempt to join has failed.
func (g *Group) Refused() error { return *cmp.Or(g.refused.Load(), new(error)) }

// found makes this member a founder. It may vote once birth has found that the cluster is new.
func (g *Group) found(voters []kv.Member, write func() error) {
	if err := write(); err != nil {
		if g.cfg.Ctx.Err() == nil {
			g.cfg.Fatal(fmt.Errorf("found the cluster: %w", err))
		}
		return
	}
	g.founded()
	g.cfg.Logger.Info("founded a new cluster, because all listed members are empty", "members", peerlist.Format(voters...))
}

// founded ends what has been failing while this member had no cluster.
func (g *Group) founded() {
	g.introduce()
	g.waitFor(nil)
	g.cfg.Failing.Report(notJoined, nil)
}

// waitFor records why this member belongs to no cluster yet, or nil once it does.
func (g *Group) waitFor(why error) {
	g.waiting.Store(&why)
	g.cfg.Failing.Report("this member belongs to no cluster yet", why)
}
