package membership

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv/internal/base/dial"
	"github.com/replkv/replkv/internal/base/peerlist"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport"
	"github.com/replkv/replkv/transport/peerpb"
)

// This file founds a cluster with the replicas that a name stands for. Answers to look-ups change, so it takes three steps,
// and a replica takes each only once all the others have taken the one before:
//
//  1. It says which founding it sees. That is a hash of all replicas, and becomes the lineage.
//  2. It promises itself to that founding, on its disk.
//  3. It writes the first entry, if it is among the first Config.Voters by ID. The others join later.

// keepPromise is for how many election timeouts a replica keeps its promise while all others agree on another founding.
const keepPromise = 10

// gathering is what a replica remembers between two looks.
type gathering struct {
	founders []replica // of its promise; lost in a restart
	blocked  time.Time // since when its promise has kept it from another founding
}

// replica is what a member without data says about itself.
type replica struct {
	kv.Member
	process       string // identifies its directory and its start
	voters        int    // 0 if it founds no cluster from a name
	token         []byte
	sees, promise [16]byte
	founded       []kv.Member // the first voters, once it has written the first entry
	archive       archiveView
	restoring     bool
}

func replicaOf(id transport.Identity, resp *peerpb.HelloResponse) replica {
	r := replica{Member: kv.Member{ID: id.From, Addr: id.Addr}, process: fmt.Sprint(id.Incarnation, id.Starts),
		voters: int(resp.GetReadiness().GetVoters()), token: resp.GetReadiness().GetToken(), promise: id.Lineage,
		archive: archiveView(resp.GetReadiness().GetArchive()), restoring: resp.GetReadiness().GetRestoring()}
	copy(r.sees[:], resp.GetReadiness().GetSees())
	if id.Cluster != [16]byte{} {
		r.founded = TableOf(&peerpb.ChangeResponse{Members: resp.GetMembers()}).Members
	}
	return r
}

// survey is what an empty replica sees.
type survey struct {
	self     replica
	others   []replica // each once
	listed   bool      // the name stands for this replica, too
	missing  []string  // why the picture is incomplete
	founders []replica // see gathering
}

// founding is the result of a survey.
type founding struct {
	sees     [16]byte    // zero if there is no founding that this replica would take part in
	replicas []replica   // of that founding
	agreed   bool        // all of them see it
	voters   []kv.Member // set once the founding that this replica has promised itself to is certain
	begun    bool        // another replica has written the first entry
	waits    string      // for what
}

func (v *survey) founding() (f founding) {
	promised := v.self.promise != [16]byte{}
	for _, r := range v.others {
		if promised && r.promise == v.self.promise && r.founded != nil {
			return founding{voters: r.founded, begun: true}
		}
	}
	// With an archive, the promises settle nothing for the others until the first founder has looked at it.
	if promised && v.founders != nil && v.allPromised(v.founders) && (v.self.archive == noArchive || v.founders[0].ID == v.self.ID) {
		return founding{voters: firstVoters(v.founders, v.self.voters)}
	}
	if f.waits = v.obstacle(); f.waits != "" {
		return f
	}
	f.replicas = slices.SortedFunc(slices.Values(append(slices.Clone(v.others), v.self)), func(a, b replica) int { return cmp.Compare(a.ID, b.ID) })
	f.sees = lineageOf(f.replicas)
	for _, r := range v.others {
		if r.sees != f.sees {
			f.waits = r.ID + " does not see the same replicas yet"
			return f
		}
	}
	f.agreed, f.waits = true, "not all replicas have promised to take part yet"
	if f.sees == v.self.promise && v.allPromised(f.replicas) {
		f.voters = firstVoters(f.replicas, v.self.voters)
	}
	return f
}

// obstacle returns why the replicas cannot found a cluster, or "".
func (v *survey) obstacle() string {
	ids := map[string]bool{v.self.ID: true}
	for _, r := range v.others {
		switch {
		case ids[r.ID]:
			return "two replicas have the ID " + r.ID
		case r.founded != nil:
			return r.ID + " is founding a cluster with other replicas"
		case r.unready(v.self.archive) != "":
			return r.unready(v.self.archive)
		case r.voters != v.self.voters:
			return fmt.Sprintf("%s wants %d voters, and this replica %d", r.ID, r.voters, v.self.voters)
		case !bytes.Equal(r.token, v.self.token):
			return r.ID + " has a different cluster token"
		case r.Addr == "":
			return r.ID + " does not know its address yet"
		}
		ids[r.ID] = true
	}
	switch {
	case v.self.voters < fewestFounders:
		return fmt.Sprintf("no replica has data, and founding a cluster from a name needs at least %d voters", fewestFounders)
	case len(v.missing) > 0:
		return strings.Join(v.missing, ", ")
	case !v.listed:
		return "the name does not stand for this replica yet"
	case len(ids) < v.self.voters:
		return fmt.Sprintf("the name stands for %d of %d replicas", len(ids), v.self.voters)
	}
	return ""
}

// fewestFounders keeps one replica, or a pair, that sees no other from taking itself for the whole application.
const fewestFounders = 3

func (v *survey) allPromised(founders []replica) bool {
	return !slices.ContainsFunc(founders, func(f replica) bool {
		return f.ID != v.self.ID && !slices.ContainsFunc(v.others, func(r replica) bool { return r.ID == f.ID && r.promise == v.self.promise })
	})
}

func firstVoters(sorted []replica, n int) (voters []kv.Member) {
	for _, r := range sorted[:n] {
		voters = append(voters, r.Member)
	}
	return voters
}

// lineageOf is random, because each replica's process is.
func lineageOf(sorted []replica) [16]byte {
	b := []byte("replkv lineage v1")
	for _, r := range sorted {
		b = fmt.Appendf(b, "%q%q%q", r.ID, r.Addr, r.process)
	}
	sum := sha256.Sum256(b)
	return [16]byte(sum[:])
}

// readiness returns this member's part of a Hello, while it is empty.
func (g *Group) readiness() *peerpb.Readiness {
	token := g.cfg.Dir.Identity.Token()
	return &peerpb.Readiness{Voters: uint32(g.cfg.Voters), Token: token[:], Sees: cmp.Or(g.sees.Load(), new([16]byte))[:],
		Archive: uint32(g.archiveView()), Restoring: g.restoring.Load()}
}

// gather decides what an empty member with Config.Names does.
func (s *discovery) gather() {
	g := s.g
	v, running := s.survey()
	var f founding
	if len(running) == 0 {
		s.viewArchive()
		v.self.archive = g.archiveView()
		f = v.founding()
	}
	g.sees.Store(&f.sees)
	if !f.agreed || f.sees == v.self.promise {
		s.gathering.blocked = time.Time{}
	} else if s.gathering.blocked.IsZero() {
		s.gathering.blocked = time.Now()
	}
	switch blocked := s.gathering.blocked; {
	case g.cfg.Ctx.Err() != nil:
	case len(running) > 0:
		s.joinRunning(running)
	case s.turnsToArchive(f.voters, f.begun):
	case slices.ContainsFunc(f.voters, func(m kv.Member) bool { return m.ID == g.cfg.ID }):
		g.found(f.voters, func() error {
			err := g.cfg.Dir.FoundPromised(f.voters, g.cfg.Node.Bootstrap)
			g.eligibility.whole.Store(err == nil)
			return err
		})
	case f.voters != nil:
		g.waitFor(fmt.Errorf("%s are founding the cluster", peerlist.Format(f.voters...)))
	case !blocked.IsZero() && (v.self.promise == [16]byte{} || time.Since(blocked) > keepPromise*g.cfg.ElectionTimeout):
		if err := g.cfg.Dir.Identity.SetLineage(f.sees); err != nil {
			g.cfg.Fatal(err)
			return
		}
		s.gathering = gathering{founders: f.replicas}
		g.introduce()
	default:
		g.waitFor(fmt.Errorf("a new cluster is founded once all replicas of %s answer that they are empty: %s", strings.Join(g.cfg.Join, ", "), f.waits))
	}
}

// survey greets all replicas. It also returns those that have data.
func (s *discovery) survey() (v survey, running []greeting) {
	g, claim := s.g, s.g.cfg.Dir.Identity.Claim()
	v.founders = s.gathering.founders
	v.self = replicaOf(transport.Identity{From: g.cfg.ID, Addr: g.Addr(), Incarnation: claim.Incarnation, Starts: Starts(claim.Starts), Lineage: g.Lineage()},
		&peerpb.HelloResponse{Readiness: g.readiness()})
	named, err := s.lookUp()
	if err != nil {
		v.missing = append(v.missing, err.Error())
	}
	addrs := slices.Clone(named)
	for _, r := range v.founders { // they may have founded the cluster, and left the name since
		if !slices.Contains(addrs, r.Addr) {
			addrs = append(addrs, r.Addr)
		}
	}
	v.listed = slices.Contains(named, g.Addr())
	greetings := s.greet(slices.DeleteFunc(addrs, func(a string) bool { return a == g.Addr() }))
	for _, addr := range named {
		if err := s.silent[addr]; err != nil {
			v.missing = append(v.missing, addr+" does not answer: "+dial.ReasonOf(err).Text)
		}
	}
	for _, x := range greetings {
		switch r := replicaOf(x.id, x.resp); {
		case r.process == v.self.process:
			v.listed = true
		case x.id.Cluster != [16]byte{} && x.resp.GetRunning():
			running = append(running, x)
		case !slices.ContainsFunc(v.others, func(o replica) bool { return o.process == r.process }): // it may have several addresses
			v.others = append(v.others, r)
		}
	}
	return v, running
}

// abandon stops a founder that has never got beyond the first entry, if the other founders are gone and enough other
// replicas have come. Its directory has no data, so the next start begins empty.
func (s *discovery) abandon(greetings []greeting) {
	g := s.g
	if g.cfg.Names == nil || g.Lineage() == [16]byte{} {
		return
	}
	founders, others := 1, map[string]bool{}
	for _, x := range greetings {
		switch {
		case !g.related(x.id):
			others[x.id.From] = true
		case x.resp.GetRunning():
			founders = g.cfg.Voters
		default:
			founders++
		}
	}
	switch {
	case g.Running() || founders > g.cfg.Voters/2 || founders+len(others) < g.cfg.Voters:
		s.alone = time.Time{}
	case s.alone.IsZero():
		s.alone = time.Now()
	case time.Since(s.alone) > g.replaceAfter():
		g.cfg.Fatal(errors.Join(errors.New("the other founders of this cluster are gone, and it never had data: start this member again"), g.cfg.Dir.Abandon()))
	}
}

// lacksVoters returns an error while a cluster from a name or from an archive has never been written to, and has too few voters.
func (g *Group) lacksVoters() error {
	unused := g.revived.Load() || g.cfg.Names != nil && g.cfg.Dir.State.State().Revision <= 1
	if !unused || !g.Joined() || g.Lineage() == [16]byte{} || g.complete.Load() {
		return nil
	}
	wanted := g.cfg.Voters
	if g.cfg.Names == nil {
		wanted = min(wanted, len(g.cfg.First))
	}
	table, _ := g.Table()
	voting := len(slices.DeleteFunc(table.Members, func(m kv.Member) bool { return m.Nonvoter || !g.knownStart(m.ID) }))
	if voting < wanted || !g.hasLineage() {
		return fmt.Errorf("the new cluster accepts writes once %d members vote, and %d do", wanted, voting)
	}
	g.complete.Store(true)
	return nil
}

// AwaitVoters waits until a new cluster has enough voters to accept writes.
func (g *Group) AwaitVoters(ctx context.Context) error {
	for g.lacksVoters() != nil {
		if err := cmp.Or(wait.Pause(ctx, g.cfg.Ctx.Done(), g.cfg.ElectionTimeout/20), context.Cause(g.cfg.Ctx)); err != nil {
			return err
		}
	}
	return nil
}
