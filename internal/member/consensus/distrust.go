package consensus

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/election"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/transport"
)

const (
	// A leader is slow if it delays writes by at least an eighth of the election timeout, at least
	// harmlessDelay, and slowerBy times as much as this member would. A busy member also grants it
	// the allowance.
	harmlessDelay = 100 * time.Millisecond
	slowerBy      = 4
	maxDoublings  = 6
)

// distrust replaces a leader that sends heartbeats but does not work: it cannot commit, its
// followers cannot reach it, or it is far slower than they are.
//
// Each voter probes the leader, and distrusts it once a fault has lasted. If enough voters to elect
// another leader distrust it, they refuse its requests. It then steps down as if it were cut off.
// The followers decide, because a leader that is frozen or unreachable cannot.
//
// Invariant: distrust only drops messages, which cannot affect raft's safety.
//
// One follower alone never refuses the requests, because the leader may need it for its quorum.
// raft's transfer of leadership would not help, because it needs the appends that fail.
type distrust struct {
	node    *Node
	term    atomic.Uint64 // the term whose leader this member distrusts, or 0
	refusal atomic.Pointer[refusal]
	report  atomic.Pointer[LeaderReport] // the latest probe of a leader

	successors successors

	// Only used by run.
	watched                uint64    // the term to which the times below belong
	faultySince, wellSince time.Time // at most one is set
	doublings              int
	link                   ownLink

	mu       sync.Mutex // protects the field below
	replaced map[string]replacement
}

// LeaderReport is the result of a probe of the leader.
type LeaderReport struct {
	transport.ProbeReply
	Err error

	term uint64
}

// refusal says which leader's requests are refused, and for how long.
type refusal struct {
	leader, addr string
	term         uint64
	until        time.Time
}

// replacement records how often a member was replaced as the leader, and when that last happened.
type replacement struct {
	times int
	at    time.Time
	// superseded is true if a leader has worked since, and another one has failed after that. This
	// member must campaign before that one, or it could be elected again.
	superseded bool
}

// delay returns the member's campaign delay in election timeouts.
func (r replacement) delay() timeouts.Multiple {
	if r.superseded {
		return timeouts.CampaignDelay / 2
	}
	return min(timeouts.Multiple(r.times)*timeouts.CampaignDelay, timeouts.MaxCampaignDelay)
}

func (d *distrust) takes(n timeouts.Multiple) time.Duration {
	return n.Of(d.node.cfg.ElectionTimeout)
}

// run probes a new leader at once, then once per election timeout, and more often while it has a
// fault or has not heard from all voters yet.
func (d *distrust) run() {
	var awaited time.Duration // the latest pause for a voter, most of which answer within moments
	for ctx := d.node.cfg.Ctx; ctx.Err() == nil; {
		pause := d.takes(1)
		switch {
		case !d.faultySince.IsZero():
			pause = d.takes(timeouts.Round)
		case d.awaitsVoter():
			awaited = min(max(2*awaited, d.takes(timeouts.PollMemory)), d.takes(timeouts.Round))
			pause = awaited
		default:
			awaited = 0
		}
		wait.Pause(ctx, d.node.Leadership().Done(), pause)
		d.check()
	}
}

// awaitsVoter reports whether the leader has listed the members that are up, and a voter is neither
// up nor down.
func (d *distrust) awaitsVoter() bool {
	r := d.node.LeaderReport()
	return len(r.Up) > 0 && slices.ContainsFunc(d.node.Voters(), func(v raft.Server) bool {
		return !slices.Contains(r.Up, string(v.ID)) && !slices.Contains(r.Down, string(v.ID))
	})
}

func (d *distrust) check() {
	n := d.node
	leader, term := leaderAndTerm(n.Raft())
	if d.refuses(term) && !d.relent() {
		return // the others may still ask whether this member distrusts the leader
	}
	id, addr, self := n.Leader()
	follows := id != "" && id == string(leader) && !self
	if term != d.watched || !follows {
		d.watched = term
		d.faultySince = time.Time{}
		d.wellSince = time.Time{}
		d.term.Store(0)
	}
	if !follows {
		return
	}
	asked := time.Now()
	report := d.probe(id, addr, term)
	fault := d.fault(report)
	if fault != nil && d.link.asSlow(n, id, report.ProbeReply) {
		fault = nil
	}
	lasts, votes := d.lasts(fault, asked), n.IsVoter(n.cfg.ID) && n.voter.MayVote() == nil
	if votes {
		d.successors.check(n, id, d.faultySince)
	}
	if !lasts || !votes {
		d.term.Store(0)
		return
	}
	if d.term.Swap(term) != term {
		n.cfg.Logger.Warn("the leader does not work properly", "leader", id, "fault", fault)
	}
	if d.quorumDistrusts(n.cfg.Ctx, id, term) {
		n.cfg.Logger.Warn("replacing the leader, because a majority agrees that it does not work properly", "leader", id, "fault", fault)
		d.replace(id, addr, term)
	}
}

func (d *distrust) probe(leader, addr string, term uint64) *LeaderReport {
	r, began := &LeaderReport{term: term}, time.Now()
	if r.ProbeReply, r.Err = d.node.cfg.Peers.Probe(d.node.cfg.Ctx, leader, addr); r.Err == nil {
		d.node.distances.note(leader, began)
		d.node.observer.Reached(leader, nil)
	}
	if r.Err == nil || r.Sending > 0 || !d.faultySince.IsZero() { // one failed probe proves little
		d.report.Store(r)
	}
	return r
}

// fault returns what is wrong with the leader, or nil.
func (d *distrust) fault(r *LeaderReport) error {
	if r.Err != nil {
		return fmt.Errorf("this member cannot reach it: %w", r.Err)
	}
	if d.node.cfg.Dir.RefusesEntries() { // the leader may be waiting for this member, and so would any other
		return nil
	}
	delay, own := r.Delay, d.node.delays.expected()
	if delay < max(harmlessDelay, d.takes(timeouts.SlowLeader), slowerBy*own, d.node.cfg.Busy.Allowance()+own) {
		return nil
	}
	return fmt.Errorf("it delays writes by %v, and this member by %v", delay, own.Round(time.Millisecond))
}

// lasts records the result of a probe that began at asked, and reports whether a fault has lasted.
func (d *distrust) lasts(fault error, asked time.Time) bool {
	if fault != nil {
		d.wellSince = (time.Time{})
		if d.faultySince.IsZero() {
			d.faultySince = asked
		}
		return time.Since(d.faultySince) >= d.node.cfg.Busy.Allow(d.takes(timeouts.Distrust)<<d.doublings)
	}
	d.faultySince = (time.Time{})
	if d.wellSince.IsZero() {
		d.wellSince = asked
	}
	if time.Since(d.wellSince) >= d.takes(timeouts.Trust) {
		d.doublings = 0
	}
	return false
}

// quorumDistrusts asks the other followers. The leader does not count, so those that distrust it
// can elect another one without it.
func (d *distrust) quorumDistrusts(ctx context.Context, leader string, term uint64) bool {
	n, voters := d.node, d.node.Voters()
	agrees := func(v raft.Server) bool {
		c, err := n.cfg.Peers.Probe(ctx, string(v.ID), string(v.Address))
		return err == nil && c.Distrusts == term
	}
	votes := 1
	for _, yes := range wait.All(n.otherFollowers(voters, leader), agrees) {
		if yes {
			votes++
		}
	}
	return votes > len(voters)/2
}

// otherFollowers returns the voters without the leader and this member.
func (n *Node) otherFollowers(voters []raft.Server, leader string) []raft.Server {
	return slices.DeleteFunc(slices.Clone(voters), func(v raft.Server) bool { return string(v.ID) == leader || string(v.ID) == n.cfg.ID })
}

func (d *distrust) replace(leader, addr string, term uint64) {
	afterTrust := d.doublings == 0
	d.doublings = min(d.doublings+1, maxDoublings)
	d.refusal.Store(&refusal{leader, addr, term, time.Now().Add(timeouts.Refuse.Of(d.node.timeout()))})
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, r := range d.replaced {
		if time.Since(r.at) > d.takes(timeouts.Probation) {
			delete(d.replaced, id)
		} else if afterTrust {
			r.superseded = true
			d.replaced[id] = r
		}
	}
	d.replaced[leader] = replacement{times: d.replaced[leader].times + 1, at: time.Now()}
}

// relent ends a refusal that would only cut off this member: the leader has no fault any more, and
// no majority distrusts it. The probe alone is not enough, because a refused leader writes nothing,
// so its slow disk looks cured. Once a majority refuses a leader, it is therefore replaced even if
// its fault ends.
func (d *distrust) relent() bool {
	s, r := d.refusal.Load(), &LeaderReport{}
	r.ProbeReply, r.Err = d.node.cfg.Peers.Probe(d.node.cfg.Ctx, s.leader, s.addr)
	ctx, cancel := context.WithTimeout(d.node.cfg.Ctx, d.node.cfg.Busy.Allow(d.takes(timeouts.Round))) // a silent voter must not prolong the refusal
	defer cancel()
	if d.fault(r) != nil || d.quorumDistrusts(ctx, s.leader, s.term) {
		return false
	}
	d.refusal.Store(nil)
	return true
}

func (d *distrust) refuses(term uint64) bool {
	s := d.refusal.Load()
	return s != nil && s.term == term && time.Now().Before(s.until)
}

var errDistrusted = errors.New("a majority has found that the leader does not work properly, and elects another one")

// ProbeReply returns this member's answer to a probe, without what it knows about the followers.
func (n *Node) ProbeReply() transport.ProbeReply {
	return transport.ProbeReply{Delay: n.delays.current(), Distrusts: n.distrust.term.Load(), Sending: n.delays.onTheirWay()}
}

// LeaderReport returns a follower's latest probe of the current leader. It is zero before the
// first.
func (n *Node) LeaderReport() LeaderReport {
	if r := n.distrust.report.Load(); r != nil && r.term == n.Raft().CurrentTerm() {
		return *r
	}
	return LeaderReport{}
}

// CheckLeader returns an error if the requests of the leader of term must be refused.
func (n *Node) CheckLeader(term uint64) error {
	if n.distrust.refuses(term) {
		return errDistrusted
	}
	return nil
}

// CheckCandidate returns an error if a member's request for a pre-vote must be refused. A transfer
// of leadership needs no pre-votes, so an operator can still make that member the leader.
func (n *Node) CheckCandidate(id string) error {
	d := n.distrust
	asker := election.Asker{Leaderless: time.Since(n.Raft().LastContact()), Doubted: d.successors.doubts(id), Unreachable: n.gone.stillRefuses(id)}
	d.mu.Lock()
	r, ok := d.replaced[id]
	d.mu.Unlock()
	if ok && time.Since(r.at) < d.takes(timeouts.Probation) {
		asker.Replaced = r.delay()
	}
	return n.timing().Distrust(asker)
}
