package membership

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport"
	"github.com/replkv/replkv/transport/peerpb"
)

// discovery finds other members. It finds the other founders of a new cluster, or joins an existing
// one. While there is no leader, it locates members that have moved. It also finds out whether this
// member has been removed, because raft does not notify a removed follower.
type discovery struct {
	g       *Group
	lost    time.Time // when contact with the leader was lost; zero if there is a leader
	greeted bool      // whether the other members have been told that this member is running
	heard   time.Time // when the latest hearing ended
	ruled   ruling    // by that hearing

	silent      map[string]error // the addresses that have not answered the latest greet
	gathering   gathering        // see gather
	restore     *restore         // in progress; see revive.go
	viewed      time.Time        // see viewArchive
	unlisted    error
	alone       time.Time // see abandon
	scanned     time.Time // see scan
	incarnation [16]byte  // see rejoin
}

// run calls look four times per election timeout.
func (s *discovery) run() {
	if s.g.cfg.Addr == "" {
		return
	}
	tick := time.NewTicker(s.g.cfg.ElectionTimeout / 4)
	defer tick.Stop()
	for {
		s.look()
		select {
		case <-s.g.cfg.Ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func (s *discovery) look() {
	if id, _, _ := s.g.cfg.Node.Leader(); id != "" {
		s.lost = time.Time{}
	} else if s.lost.IsZero() {
		s.lost = time.Now()
	}
	timeout := s.g.cfg.ElectionTimeout
	lost := time.Duration(0)
	if !s.lost.IsZero() {
		lost = time.Since(s.lost)
	}
	own, adrift := &s.g.eligibility, lost > 3*timeout
	accused := (own.accused.Load() || own.doubt.Load() != nil) && (s.ruled != stay || time.Since(s.heard) > timeout)
	switch located := s.locate(); {
	case !located && (!s.g.Joined() || own.out.Load() != nil):
	case !s.g.Joined() && s.g.cfg.Names != nil:
		s.gather()
	case !s.g.Joined() && s.g.cfg.Wait:
		s.choose()
	case !s.g.Joined():
		s.join(s.g.cfg.Join)
	case own.out.Load() != nil:
		s.rejoin()
	case accused || adrift || !own.whole.Load():
		greetings := s.hello()
		if !own.whole.Load() {
			s.birth(greetings)
		}
		s.abandon(greetings)
		if accused || adrift {
			s.hear(greetings, adrift)
			s.heard = time.Now()
		}
	case lost > timeout || !s.greeted:
		s.hello()
	default:
		s.scan()
	}
}

// Joined reports whether this member belongs to a cluster.
func (g *Group) Joined() bool {
	return g.Cluster() != [16]byte{}
}

// addresses returns all addresses at which there might be members.
func (s *discovery) addresses() []string {
	var out []string
	add := func(addr string) {
		if addr != "" && addr != s.g.Addr() && !slices.Contains(out, addr) {
			out = append(out, addr)
		}
	}
	for _, m := range s.g.cfg.First {
		add(m.Addr)
	}
	join := s.g.cfg.Join
	if s.g.cfg.Names != nil {
		join, _ = s.lookUp()
	}
	for _, a := range join {
		add(a)
	}
	for _, m := range s.g.cfg.Node.Configuration().Servers {
		add(string(m.Address))
		a, _ := s.g.peers.resolve(string(m.ID))
		add(a)
	}
	return out
}

// greeting is the response to a Hello.
type greeting struct {
	addr string
	id   transport.Identity
	resp *peerpb.HelloResponse
}

// hello sends a Hello to all known addresses, and records which members it finds there. The Hello
// also prompts a leader that could not reach this member to retry immediately.
func (s *discovery) hello() []greeting {
	s.greeted = true
	out := s.others(s.greet(s.addresses()))
	for _, g := range out {
		if s.g.Joined() {
			s.met(g)
		}
	}
	return out
}

// others drops the greetings from members with this one's ID.
func (s *discovery) others(greetings []greeting) []greeting {
	return slices.DeleteFunc(greetings, func(x greeting) bool { return x.id.From == s.g.cfg.ID })
}

// greet returns the greetings from those addresses that answer a Hello.
func (s *discovery) greet(addrs []string) (out []greeting) {
	ctx, cancel := context.WithTimeout(s.g.cfg.Ctx, s.g.cfg.ElectionTimeout)
	defer cancel()
	type answer struct {
		greeting
		err error
	}
	greet := func(addr string) answer {
		id, resp, err := s.g.cfg.Peers.Hello(ctx, addr)
		return answer{greeting{addr, id, resp}, err}
	}
	s.silent = map[string]error{}
	for i, a := range wait.All(addrs, greet) {
		if a.err != nil {
			s.silent[addrs[i]] = a.err
			s.unanswered(addrs[i], a.err)
			continue
		}
		s.g.peers.forget(addrs[i])
		out = append(out, a.greeting)
	}
	return out
}

// unanswered records why an address did not respond. The error is attributed to the member that
// should be there.
func (s *discovery) unanswered(addr string, err error) {
	name := addr
	for _, m := range s.g.cfg.Node.Configuration().Servers {
		if string(m.Address) == addr {
			name = string(m.ID)
		}
	}
	if name == addr && s.g.cfg.Names != nil {
		return // replicas come and go
	}
	if s.g.cfg.Ctx.Err() == nil && s.g.peers.get(name).contact.IsZero() { // otherwise, the error from raft's own RPCs has already been recorded
		s.g.peers.note(name, err)
	}
}

// met records the addresses found in a greeting.
func (s *discovery) met(g greeting) {
	if g.id.Cluster != s.g.Cluster() {
		if g.id.Cluster != [16]byte{} && (s.g.cfg.Names == nil || s.g.isMember(g.id.From)) {
			s.g.peers.note(g.id.From, fmt.Errorf("%w: %s at %s belongs to another cluster", kv.ErrWrongCluster, g.id.From, g.addr))
		}
		return
	}
	if !s.g.related(g.id) {
		if s.g.isMember(g.id.From) {
			s.g.ask(g.id.From, g.addr) // its refusal explains this
		}
		return
	}
	if err := s.g.CheckPeer(g.id); err != nil {
		s.g.peers.note(g.id.From, err)
		return
	}
	for _, m := range g.resp.GetMembers() {
		// This address was reported by another member, so only use it if nothing better is known.
		if _, known := s.g.peers.resolve(m.GetId()); !known && m.GetId() != s.g.cfg.ID && !s.configured(m.GetId(), m.GetAddr()) {
			s.g.peers.foundAt(m.GetId(), m.GetAddr())
		}
	}
}

func (s *discovery) configured(id, addr string) bool {
	for _, m := range s.g.cfg.Node.Configuration().Servers {
		if string(m.ID) == id {
			return string(m.Address) == addr
		}
	}
	return false
}

// isMember reports whether raft's latest configuration lists an ID.
func (g *Group) isMember(id string) bool {
	return slices.ContainsFunc(g.cfg.Node.Configuration().Servers, func(m raft.Server) bool { return string(m.ID) == id })
}

// Cluster returns the ID of the cluster, or zero if this member has not joined one yet.
func (g *Group) Cluster() [16]byte { return g.cfg.Dir.Identity.Cluster() }

// Running reports whether this member has ever had more data than its cluster began with.
func (g *Group) Running() bool {
	return !g.cfg.Dir.Identity.AtOrigin(max(g.cfg.Node.Raft().LastIndex(), g.cfg.Dir.FloorIndex))
}

// birth finds out whether the cluster is new (see eligibility). If the other members belong to a
// different cluster, this one was configured incorrectly, and birth stops it.
func (s *discovery) birth(greetings []greeting) {
	first := s.g.cfg.Node.Voters()
	isFirst := func(id string) bool {
		return slices.ContainsFunc(first, func(m raft.Server) bool { return string(m.ID) == id })
	}
	fresh, wrong := map[string]bool{}, map[string]bool{}
	elsewhere := false // whether another cluster is already running at these addresses
	for _, g := range greetings {
		switch {
		case g.id.Cluster == [16]byte{}: // that member has not joined a cluster yet
		case g.id.Cluster != s.g.Cluster() && s.g.Lineage() != [16]byte{}: // the founders have promised, so it is none of them
		case g.id.Cluster != s.g.Cluster():
			wrong[g.id.From] = true
			elsewhere = elsewhere || g.resp.GetRunning()
		case g.resp.GetRunning():
			// If that member refuses this directory, a hearing follows.
			s.g.ask(g.id.From, g.addr)
		case g.id.From != s.g.cfg.ID && isFirst(g.id.From):
			fresh[g.id.From] = true
		}
	}
	switch {
	case s.g.cfg.Ctx.Err() != nil || s.g.Running() || !isFirst(s.g.cfg.ID):
	case !elsewhere && len(fresh)+1 > len(first)/2:
		if err := s.g.eligibility.born(); err != nil {
			s.g.cfg.Fatal(err)
		}
	case elsewhere || len(wrong) > len(first)/2:
		s.g.cfg.Fatal(fmt.Errorf("%w: the members at %v belong to a cluster that does not match the InitialCluster and ClusterToken of %s: correct those settings, or join the existing cluster; after a restore, all members must have the same revision",
			kv.ErrWrongCluster, s.addresses(), s.g.cfg.ID))
	}
}

// knownStart reports whether the state machine has recorded a start of the member's directory.
func (g *Group) knownStart(id string) bool {
	m, ok := g.cfg.Dir.State.Member(id)
	return ok && m.Start != (command.Start{})
}
