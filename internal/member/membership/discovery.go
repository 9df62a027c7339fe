package membership

import (
	"context"
	"errors"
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
	switch {
	case !s.g.Joined() && s.g.cfg.Wait:
		s.choose()
	case !s.g.Joined():
		s.join(s.g.cfg.Join)
		return
	case !s.g.eligibility.whole.Load():
		greetings := s.hello()
		s.birth(greetings)
		if lost > 3*timeout {
			s.inquire(greetings)
		}
	case lost > 3*timeout:
		s.inquire(s.hello())
	case lost > timeout || !s.greeted:
		s.hello()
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
		if addr != "" && addr != s.g.cfg.Addr && !slices.Contains(out, addr) {
			out = append(out, addr)
		}
	}
	for _, m := range s.g.cfg.First {
		add(m.Addr)
	}
	for _, a := range s.g.cfg.Join {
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
	ctx, cancel := context.WithTimeout(s.g.cfg.Ctx, s.g.cfg.ElectionTimeout)
	defer cancel()
	greet := func(addr string) *greeting {
		id, resp, err := s.g.cfg.Peers.Hello(ctx, addr)
		if err != nil {
			s.unanswered(addr, err)
			return nil
		}
		s.g.peers.forget(addr)
		return &greeting{addr, id, resp}
	}
	var out []greeting
	for _, g := range wait.Each(s.addresses(), greet) {
		if g != nil && g.id.From != s.g.cfg.ID {
			out = append(out, *g)
		}
	}
	for _, g := range out {
		if s.g.Joined() {
			s.met(g)
		}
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
	if s.g.cfg.Ctx.Err() == nil && s.g.peers.get(name).contact.IsZero() { // otherwise, the error from raft's own RPCs has already been recorded
		s.g.peers.note(name, err)
	}
}

// met records the addresses found in a greeting.
func (s *discovery) met(g greeting) {
	if g.id.Cluster != s.g.Cluster() {
		if g.id.Cluster != [16]byte{} {
			s.g.peers.note(g.id.From, fmt.Errorf("%w: %s at %s belongs to another cluster", kv.ErrWrongCluster, g.id.From, g.addr))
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
		case g.id.Cluster != s.g.Cluster():
			wrong[g.id.From] = true
			elsewhere = elsewhere || g.resp.GetRunning()
		case g.resp.GetRunning():
			// ask finds out whether that member accepts this directory.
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
		s.g.cfg.Fatal(fmt.Errorf("%w: the members at %v belong to a cluster that does not match the InitialCluster and ClusterToken of %s: correct those settings, or join the existing cluster",
			kv.ErrWrongCluster, s.addresses(), s.g.cfg.ID))
	}
}

// inquire asks the other members whether this one still belongs to the cluster. If it has been
// removed, they refuse it, or it is missing from the leader's list of members.
func (s *discovery) inquire(greetings []greeting) {
	for _, m := range s.g.cfg.Node.Configuration().Servers {
		if string(m.ID) != s.g.cfg.ID {
			s.g.ask(string(m.ID), string(m.Address))
		}
	}
	ctx, cancel := context.WithTimeout(s.g.cfg.Ctx, s.g.cfg.ElectionTimeout)
	defer cancel()
	for _, g := range greetings {
		if s.g.cfg.Ctx.Err() != nil || g.resp.GetLeaderId() == "" || g.id.Cluster != s.g.Cluster() {
			continue
		}
		table, err := s.g.cfg.Peers.Change(ctx, g.resp.GetLeaderId(), g.resp.GetLeaderAddr(), &peerpb.ChangeRequest{Kind: peerpb.ChangeKind_CHANGE_MEMBERS})
		if err != nil {
			continue
		}
		if _, in := TableOf(table).Find(s.g.cfg.ID); !in {
			s.g.RefuseIf(fmt.Errorf("%w: %s is not a member of the cluster", kv.ErrRemoved, s.g.cfg.ID))
		}
		return
	}
}

// join asks the members at these addresses to add this member.
func (s *discovery) join(addrs []string) {
	token, incarnation := s.g.cfg.Dir.Identity.Token(), s.g.cfg.Dir.Identity.Claim().Incarnation
	m := &peerpb.JoinRequest{Token: token[:], Id: s.g.cfg.ID, Addr: s.g.cfg.Addr, Incarnation: incarnation[:], Format: uint32(s.g.cfg.Release.Format)}
	const notJoined = "could not join the cluster"
	var failed error
	for _, addr := range addrs {
		if addr == s.g.cfg.Addr {
			continue
		}
		// Use a short timeout, because the next member may respond sooner.
		ctx, cancel := context.WithTimeout(s.g.cfg.Ctx, max(4*s.g.cfg.ElectionTimeout, 2*time.Second))
		id, resp, err := s.g.cfg.Peers.Join(ctx, addr, m)
		cancel()
		if err == nil {
			err = s.g.adopt(id, resp)
		}
		switch {
		case err == nil:
			s.g.cfg.Failing.Report(notJoined, nil)
			return
		case s.g.cfg.Ctx.Err() != nil:
			return
		case errors.Is(err, kv.ErrStaleIdentity) && s.g.cfg.Wait:
			// The member has lost its disk and was started as usual. It joins once an operator has removed it.
			// Each attempt costs the cluster a log entry.
			s.g.cfg.Failing.Report(notJoined, err)
			s.g.notAdmitted(err)
			wait.Pause(s.g.cfg.Ctx, nil, 2*s.g.cfg.ElectionTimeout)
			return
		case errors.Is(err, kv.ErrStaleIdentity):
			s.g.RefuseIf(err)
			return
		case errors.Is(err, kv.ErrWrongCluster), errors.Is(err, kv.ErrInvalidArgument), errors.Is(err, kv.ErrConflict), errors.Is(err, kv.ErrFormatTooNew):
			s.g.cfg.Fatal(fmt.Errorf("join %s: %w", addr, err))
			return
		}
		if s.g.cfg.Wait { // the peer's entry is for the outcome of Hello
			s.g.notAdmitted(err)
		} else {
			s.g.peers.note(addr, err)
		}
		failed = errors.Join(failed, fmt.Errorf("%s: %w", addr, err))
	}
	s.g.cfg.Failing.Report(notJoined, failed)
}

// adopt records that this member has joined a cluster.
func (g *Group) adopt(from transport.Identity, resp *peerpb.JoinResponse) error {
	var cluster [16]byte
	if len(resp.GetCluster()) != len(cluster) {
		return fmt.Errorf("the cluster ID in the response must be 16 bytes long, not %d", len(resp.GetCluster()))
	}
	copy(cluster[:], resp.GetCluster())
	if err := g.cfg.Dir.Identity.Join(cluster, resp.GetIndex()); err != nil {
		g.cfg.Fatal(err)
		return err
	}
	g.cfg.Peers.SetCluster(cluster, resp.GetIndex())
	for _, m := range resp.GetMembers() {
		if m.GetId() != g.cfg.ID {
			g.peers.foundAt(m.GetId(), m.GetAddr())
		}
	}
	g.cfg.Logger.Info("joined the cluster", "through", from.From, "members", len(resp.GetMembers()))
	return nil
}

// knownStart reports whether the state machine has recorded a start of the member's directory.
func (g *Group) knownStart(id string) bool {
	m, ok := g.cfg.Dir.State.Member(id)
	return ok && m.Start != (command.Start{})
}
