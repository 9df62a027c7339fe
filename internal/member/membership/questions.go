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
	mgr, name := s.mgr, new(autopilot.ResolvedJoin)
	s.answers.Resolved = name
	name.Addrs, name.Err = mgr.environment.lookUp(mgr.cfg.Ctx)
	if mgr.Addr() != "" {
		return
	}
	own, ok := mgr.cfg.Names.Own(name.Addrs)
	if listed, in := (kv.Membership{Members: mgr.Members()}).Find(mgr.cfg.ID); !ok && in {
		own, ok = mgr.cfg.Names.Own([]string{listed.Addr})
	}
	if ok {
		name.OwnAddr = own
		return
	}
	err := name.Err
	if err == nil {
		err = fmt.Errorf("%s resolves to %v, and this machine has none of these addresses", strings.Join(mgr.cfg.Join, ", "), name.Addrs)
	}
	mgr.standing.change(func(st *autopilot.Standing) { st.AddrErr = err })
	mgr.cfg.Failing.Report(notLocated, err)
}

func (s *discovery) useAddr(addr string) {
	mgr := s.mgr
	mgr.standing.change(func(st *autopilot.Standing) { st.Addr, st.AddrErr = addr, nil })
	mgr.introduce()
	mgr.cfg.Failing.Report(notLocated, nil)
	mgr.cfg.Logger.Info("found this member's address", "addr", addr)
}

// greeting is the response to a Hello.
type greeting struct {
	id   transport.Identity
	resp *peerpb.HelloResponse
	err  error
}

// hello greets all addresses at once. That also makes a leader that could not reach this member
// retry immediately.
func (mgr *Manager) hello(ctx context.Context, addrs []string) []greeting {
	ctx, cancel := context.WithTimeout(ctx, mgr.timeout())
	defer cancel()
	return wait.All(addrs, func(addr string) (x greeting) {
		x.id, x.resp, x.err = mgr.cfg.Peers.Hello(ctx, addr)
		return x
	})
}

// askForMembers returns the lists of members that this cluster's replicas report. It asks at addrs,
// and at the addresses that this member has accepted.
func (mgr *Manager) askForMembers(ctx context.Context, addrs []string) (lists [][]kv.Member) {
	addrs = slices.Concat(addrs, mgr.peers.Addrs())
	slices.Sort(addrs)
	for _, x := range mgr.hello(ctx, slices.Compact(addrs)) {
		if x.err == nil && mgr.related(x.id) && len(x.resp.GetMembers()) > 0 {
			lists = append(lists, membersOf(x.resp.GetMembers()))
		}
	}
	return lists
}

func (s *discovery) greet(addrs []string) {
	mgr, began := s.mgr, time.Now()
	for i, x := range mgr.hello(mgr.cfg.Ctx, addrs) {
		addr := addrs[i]
		if x.err != nil {
			s.answers.Silent[addr] = dial.ReasonOf(x.err).Text
			s.unanswered(addr, began, x.err)
			continue
		}
		mgr.peers.Forget(addr)
		s.answers.Peers, s.identities[addr] = append(s.answers.Peers, x.peer(addr)), x.id
		if mgr.Joined() && x.id.From != mgr.cfg.ID {
			s.met(addr, x)
		}
		s.displaced(addr, x.id.From)
	}
}

// displaced lets a non-voter notice that another replica answers at a member's address. A voter's
// own requests show that.
func (s *discovery) displaced(addr, by string) {
	mgr := s.mgr
	for _, m := range mgr.Members() {
		if m.ID != by && m.ID != mgr.cfg.ID && mgr.addrOf(m) == addr && mgr.peers.Get(m.ID).Err == nil && !mgr.cfg.Node.IsVoter(mgr.cfg.ID) {
			mgr.ask(m.ID, addr)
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
	mgr, name := s.mgr, addr
	for _, m := range mgr.Members() {
		if mgr.addrOf(m) == addr {
			name = m.ID
		}
	}
	if (name == addr && mgr.cfg.Names != nil) || mgr.cfg.Ctx.Err() != nil {
		return // replicas come and go
	}
	// raft's own requests tell more, but a non-voter makes none.
	if p := mgr.peers.Get(name); p.Contact.IsZero() || (p.Err == nil && p.Contact.Before(began)) {
		mgr.note(name, err)
	}
}

// met records the addresses found in a greeting.
func (s *discovery) met(addr string, x greeting) {
	mgr, id := s.mgr, x.id.From
	switch {
	case x.id.Cluster != mgr.Cluster():
		if x.id.Cluster != [16]byte{} && (mgr.cfg.Names == nil || mgr.isMember(id)) {
			mgr.peers.Note(id, fmt.Errorf("%w: %s at %s belongs to another cluster", kv.ErrWrongCluster, id, addr))
		}
		return
	case !mgr.related(x.id):
		if mgr.isMember(id) {
			mgr.ask(id, addr) // its refusal explains this
		}
		return
	}
	if err := mgr.CheckPeer(x.id); err != nil {
		mgr.note(id, err)
		return
	}
	if mgr.peers.Get(id).Err != nil && mgr.isMember(id) && !mgr.cfg.Node.IsVoter(mgr.cfg.ID) {
		mgr.ask(id, addr) // no other request would show that it is back
	}
	members := kv.Membership{Members: mgr.Members()}
	for _, m := range membersOf(x.resp.GetMembers()) {
		// This address was reported by another member, so only use it if nothing better is known.
		listed, _ := members.Find(m.ID)
		if _, known := mgr.peers.Resolve(m.ID); !known && m.ID != mgr.cfg.ID && listed.Addr != m.Addr && m.Addr != datadir.LocalAddr {
			mgr.peers.RecordAddr(m.ID, m.Addr)
		}
	}
}

// inquire asks members whether this one still belongs to the cluster.
func (s *discovery) inquire(peers []autopilot.PeerInfo) {
	mgr, q := s.mgr, new(autopilot.RejectionPoll)
	recorded := mgr.cfg.Dir.Identity.Recorded()
	s.answers.Inquiry, s.asked = q, recorded.Incarnation
	for _, x := range wait.All(peers, func(p autopilot.PeerInfo) autopilot.PeerRejection { return s.refusalOf(&p, recorded.Since) }) {
		if x.Err != nil && !slices.ContainsFunc(q.Rejections, func(y autopilot.PeerRejection) bool { return y.By == x.By }) {
			q.Rejections = append(q.Rejections, x)
		}
	}
	leader, _, _ := mgr.cfg.Node.Leader()
	byLeader := slices.ContainsFunc(q.Rejections, func(x autopilot.PeerRejection) bool { return x.By == leader })
	q.AcceptedByLeader = !byLeader && (len(q.Rejections) > 0 || mgr.standing.get().Doubt != nil) && mgr.works()
}

// refusalOf returns what a member says about this one, whose directory has been a member since the
// given index. Its Err is nil if the member accepts it.
func (s *discovery) refusalOf(p *autopilot.PeerInfo, since uint64) autopilot.PeerRejection {
	mgr := s.mgr
	row, _ := mgr.cfg.Dir.State.Member(p.ID)
	x := autopilot.PeerRejection{By: p.ID, Voter: mgr.cfg.Node.IsVoter(p.ID), Leads: p.Leader.ID == p.ID,
		Trusted:           p.Lineage == mgr.Lineage() && mgr.CheckPeer(s.identities[p.At]) == nil,
		NeverParticipated: row.Added == since && row.Incarnation == [16]byte{}}
	if x.Err = withoutOutcome(mgr.ask(p.ID, p.At)); x.Err != nil || !x.Leads {
		return x
	}
	ctx, cancel := context.WithTimeout(mgr.cfg.Ctx, mgr.timeout())
	defer cancel()
	table, err := mgr.cfg.Peers.Change(ctx, p.ID, p.At, &peerpb.ChangeRequest{Kind: peerpb.ChangeKind_CHANGE_MEMBERS})
	if _, in := TableOf(table).Find(mgr.cfg.ID); err == nil && !in {
		x.Err = fmt.Errorf("%w: %s is not a member of the cluster", kv.ErrRemoved, mgr.cfg.ID)
	}
	return x
}
