package membership

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/autopilot"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/rpc/dial"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport"
	"github.com/replkv/replkv/transport/peerpb"
)

// This file gets the answers that autopilot.Next asks for.

func (s *discovery) ask(step autopilot.Step) {
	switch step.Action {
	case autopilot.ResolveJoin:
		s.lookUp()
	case autopilot.UseResolvedAddr:
		s.useAddr(s.answers.Resolved.OwnAddr)
	case autopilot.ProbePeers:
		s.greet(step.Addrs)
	case autopilot.ListArchive:
		s.listArchive()
	case autopilot.CheckRestore:
		s.checkRestore()
	case autopilot.AskPeersForRejections:
		s.inquire(step.Peers)
	}
}

const notLocated = "this member does not know its own address yet"

// lookUp also looks for this member's address, if it has none. While the name server fails, the
// address in the table will do, if the machine still has it.
func (s *discovery) lookUp() {
	g, name := s.g, new(autopilot.ResolvedJoin)
	s.answers.Resolved = name
	name.Addrs, name.Err = g.environment.lookUp(g.cfg.Ctx)
	if g.Addr() != "" {
		return
	}
	own, ok := g.cfg.Names.Own(name.Addrs)
	if listed, in := (kv.Membership{Members: g.Members()}).Find(g.cfg.ID); !ok && in {
		own, ok = g.cfg.Names.Own([]string{listed.Addr})
	}
	if ok {
		name.OwnAddr = own
		return
	}
	err := name.Err
	if err == nil {
		err = fmt.Errorf("%s stands for %v, and this machine has none of these addresses", strings.Join(g.cfg.Join, ", "), name.Addrs)
	}
	g.standing.change(func(st *autopilot.Standing) { st.AddrErr = err })
	g.cfg.Failing.Report(notLocated, err)
}

func (s *discovery) useAddr(addr string) {
	g := s.g
	g.standing.change(func(st *autopilot.Standing) { st.Addr, st.AddrErr = addr, nil })
	g.introduce()
	g.cfg.Failing.Report(notLocated, nil)
	g.cfg.Logger.Info("found this member's address", "addr", addr)
}

// greeting is the response to a Hello.
type greeting struct {
	id   transport.Identity
	resp *peerpb.HelloResponse
	err  error
}

// hello greets all addresses at once. That also makes a leader that could not reach this member
// retry immediately.
func (g *Group) hello(ctx context.Context, addrs []string) []greeting {
	ctx, cancel := context.WithTimeout(ctx, g.patience())
	defer cancel()
	return wait.All(addrs, func(addr string) (x greeting) {
		x.id, x.resp, x.err = g.cfg.Peers.Hello(ctx, addr)
		return x
	})
}

// askForMembers returns the lists of members that this cluster's replicas report. It asks at addrs,
// and at the addresses that this member has accepted.
func (g *Group) askForMembers(ctx context.Context, addrs []string) (lists [][]kv.Member) {
	addrs = slices.Concat(addrs, g.peers.Addrs())
	slices.Sort(addrs)
	for _, x := range g.hello(ctx, slices.Compact(addrs)) {
		if x.err == nil && g.related(x.id) && len(x.resp.GetMembers()) > 0 {
			lists = append(lists, membersOf(x.resp.GetMembers()))
		}
	}
	return lists
}

func (s *discovery) greet(addrs []string) {
	g, began := s.g, time.Now()
	for i, x := range g.hello(g.cfg.Ctx, addrs) {
		addr := addrs[i]
		if x.err != nil {
			s.answers.Silent[addr] = dial.ReasonOf(x.err).Text
			s.unanswered(addr, began, x.err)
			continue
		}
		g.peers.Forget(addr)
		s.answers.Peers, s.identities[addr] = append(s.answers.Peers, x.peer(addr)), x.id
		if g.Joined() && x.id.From != g.cfg.ID {
			s.met(addr, x)
		}
		s.displaced(addr, x.id.From)
	}
}

// displaced lets a non-voter notice that another replica answers at a member's address. A voter's
// own requests show that.
func (s *discovery) displaced(addr, by string) {
	g := s.g
	for _, m := range g.Members() {
		if m.ID != by && m.ID != g.cfg.ID && g.addrOf(m) == addr && g.peers.Get(m.ID).Err == nil && !g.cfg.Node.IsVoter(g.cfg.ID) {
			g.ask(m.ID, addr)
		}
	}
}

func (x *greeting) peer(at string) autopilot.PeerInfo {
	id, r := &x.id, x.resp.GetReadiness()
	p := autopilot.PeerInfo{At: at, Member: kv.Member{ID: id.From, Addr: id.Addr}, ProcessID: processOf(id.Incarnation, id.Starts), Cluster: id.Cluster, Lineage: id.Lineage,
		HasData: x.resp.GetRunning(), Leader: kv.Member{ID: x.resp.GetLeaderId(), Addr: x.resp.GetLeaderAddr()}, Members: membersOf(x.resp.GetMembers()),
		Voters: int(r.GetVoters()), Token: r.GetToken(), Archive: autopilot.ArchiveStatus(r.GetArchive()), Restoring: r.GetRestoring()}
	p.FewVoters = x.resp.GetFewVoters()
	copy(p.ProposedBootstrap[:], r.GetSees())
	return p
}

// unanswered records why an address did not respond to a greeting that began at the given time. The
// error is attributed to the member that should be there.
func (s *discovery) unanswered(addr string, began time.Time, err error) {
	g, name := s.g, addr
	for _, m := range g.Members() {
		if g.addrOf(m) == addr {
			name = m.ID
		}
	}
	if (name == addr && g.cfg.Names != nil) || g.cfg.Ctx.Err() != nil {
		return // replicas come and go
	}
	// raft's own requests tell more, but a non-voter makes none.
	if p := g.peers.Get(name); p.Contact.IsZero() || (p.Err == nil && p.Contact.Before(began)) {
		g.note(name, err)
	}
}

// met records the addresses found in a greeting.
func (s *discovery) met(addr string, x greeting) {
	g, id := s.g, x.id.From
	switch {
	case x.id.Cluster != g.Cluster():
		if x.id.Cluster != [16]byte{} && (g.cfg.Names == nil || g.isMember(id)) {
			g.peers.Note(id, fmt.Errorf("%w: %s at %s belongs to another cluster", kv.ErrWrongCluster, id, addr))
		}
		return
	case !g.related(x.id):
		if g.isMember(id) {
			g.ask(id, addr) // its refusal explains this
		}
		return
	}
	if err := g.CheckPeer(x.id); err != nil {
		g.note(id, err)
		return
	}
	if g.peers.Get(id).Err != nil && g.isMember(id) && !g.cfg.Node.IsVoter(g.cfg.ID) {
		g.ask(id, addr) // no other request would show that it is back
	}
	members := kv.Membership{Members: g.Members()}
	for _, m := range membersOf(x.resp.GetMembers()) {
		// This address was reported by another member, so only use it if nothing better is known.
		listed, _ := members.Find(m.ID)
		if _, known := g.peers.Resolve(m.ID); !known && m.ID != g.cfg.ID && listed.Addr != m.Addr && m.Addr != datadir.LocalAddr {
			g.peers.FoundAt(m.ID, m.Addr)
		}
	}
}

// inquire asks members whether this one still belongs to the cluster.
func (s *discovery) inquire(peers []autopilot.PeerInfo) {
	g, q := s.g, new(autopilot.RejectionPoll)
	recorded := g.cfg.Dir.Identity.Recorded()
	s.answers.Inquiry, s.asked = q, recorded.Incarnation
	for _, x := range wait.All(peers, func(p autopilot.PeerInfo) autopilot.PeerRejection { return s.refusalOf(&p, recorded.Since) }) {
		if x.Err != nil && !slices.ContainsFunc(q.Rejections, func(y autopilot.PeerRejection) bool { return y.By == x.By }) {
			q.Rejections = append(q.Rejections, x)
		}
	}
	leader, _, _ := g.cfg.Node.Leader()
	byLeader := slices.ContainsFunc(q.Rejections, func(x autopilot.PeerRejection) bool { return x.By == leader })
	q.AcceptedByLeader = !byLeader && (len(q.Rejections) > 0 || g.standing.get().Doubt != nil) && g.works()
}

// refusalOf returns what a member says about this one, whose directory has been a member since the
// given index. Its Err is nil if the member accepts it.
func (s *discovery) refusalOf(p *autopilot.PeerInfo, since uint64) autopilot.PeerRejection {
	g := s.g
	row, _ := g.cfg.Dir.State.Member(p.ID)
	x := autopilot.PeerRejection{By: p.ID, Voter: g.cfg.Node.IsVoter(p.ID), Leads: p.Leader.ID == p.ID,
		Trusted:           p.Lineage == g.Lineage() && g.CheckPeer(s.identities[p.At]) == nil,
		NeverParticipated: row.Added == since && row.Incarnation == [16]byte{}}
	if x.Err = withoutOutcome(g.ask(p.ID, p.At)); x.Err != nil || !x.Leads {
		return x
	}
	ctx, cancel := context.WithTimeout(g.cfg.Ctx, g.patience())
	defer cancel()
	table, err := g.cfg.Peers.Change(ctx, p.ID, p.At, &peerpb.ChangeRequest{Kind: peerpb.ChangeKind_CHANGE_MEMBERS})
	if _, in := TableOf(table).Find(g.cfg.ID); err == nil && !in {
		x.Err = fmt.Errorf("%w: %s is not a member of the cluster", kv.ErrRemoved, g.cfg.ID)
	}
	return x
}
