package consensus

import (
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/election"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/transport"
)

// goneWatch replaces a leader whose process has ended, without waiting for a timeout. Package
// election decides.
//
// Invariant: it only chooses when an election begins, which cannot affect raft's safety.
//
// The finding that the leader is gone travels in distrust's RPC, but in its own field, so that it
// does not count towards a refusal and a probation.
//
// The election takes a round trip and 8 to 11 syncs: the term and the vote go to the log and then
// to the floor file, and a voter also stores the candidate's ID. The syncs cannot be combined. raft
// stores the term and the vote in separate calls, and a floor file that is ahead of the log would
// make a crash look like lost data.
type goneWatch struct {
	node  *Node
	peers *transport.Failover
	// found is this member's report while it finds its leader gone. It does not follow the log, so
	// that all members rank the same reports.
	found      atomic.Pointer[transport.FailoverReport]
	term       atomic.Uint64            // the latest term whose leader it has found gone, unless that was wrong
	leaderless atomic.Bool              // it has found its leader gone, and is waiting for the election
	deposed    atomic.Pointer[Election] // of the latest leader whose term has ended that way; may be nil
	stood      uint64                   // the latest term in which it has campaigned; only used by run

	refused  atomic.Uint64 // the latest term in which this member has refused a vote, or has been refused one
	refusals chan struct{} // receives a value when that happens; capacity 1
}

// run checks the leader whenever that has ended or refused a connection.
func (g *goneWatch) run() {
	for n := g.node; ; {
		select {
		case <-n.cfg.Ctx.Done():
			return
		case <-g.peers.Lost():
		}
		l, leadership := n.leader.current()
		e := n.LastElection()
		if l.ID != "" && !l.Self && l.ID == e.LeaderID && e.Term > g.stood && n.IsVoter(n.cfg.ID) && g.peers.LostSince(l.ID, time.Now().Add(-n.timeout())) {
			g.check(leadership, l, e)
			if g.leaderless.Load() {
				g.rankAgain(e)
			}
			g.leaderless.Store(false)
		}
	}
}

// check campaigns if the leader is gone, once this member's delay has passed. ctx ends when the
// leader changes.
func (g *goneWatch) check(ctx context.Context, l Leader, e Election) {
	n := g.node
	ctx, cancel := context.WithTimeout(ctx, n.timing().CampaignTime()) // then raft's own timeout applies
	defer cancel()
	if !g.isGone(ctx, l, e) {
		return
	}
	g.leaderless.Store(true)
	n.retime()
	for n.Pending() > 0 && wait.Pause(ctx, nil, time.Millisecond) == nil { // the leader's last entries decide the rank
	}
	own := g.report("")
	if own.Term != e.Term || n.voter.MayVote() != nil {
		return
	}
	g.term.Store(e.Term)
	n.cfg.Go(func() {
		defer cancel() // if the leader answers
		for wait.Pause(ctx, nil, timeouts.PollWaiting.Of(n.cfg.ElectionTimeout)) == nil && g.isGone(ctx, l, e) {
		}
	})
	g.fill(ctx, l.ID, own)
}

// fill publishes the finding that the term of own has no leader, and campaigns after this member's
// delay. The finding stands until ctx is done. former is the leader that is gone.
func (g *goneWatch) fill(ctx context.Context, former string, own transport.FailoverReport) {
	n := g.node
	own.Gone = true
	g.found.Store(&own)
	defer g.found.Store(nil)
	follows := func() bool {
		return ctx.Err() == nil && n.Raft().State() == raft.Follower && n.Raft().CurrentTerm() == own.Term && g.will() >= transport.Reluctant
	}
	if g.awaitDelay(ctx, former, own) && g.peers.Campaign(ctx, follows) {
		g.stood = own.Term
		n.cfg.Logger.Info("starting an election, because a majority finds the leader gone", "leader", former)
	}
	<-ctx.Done()
}

// rankAgain repeats the election after the term of e if it is lost. That happens if the leader's
// last entries arrive after the followers have compared their logs. No more can arrive in the next
// term, so the second comparison holds.
func (g *goneWatch) rankAgain(e Election) {
	n, term := g.node, e.Term+1
	ctx, cancel := context.WithTimeout(n.cfg.Ctx, n.timing().CampaignTime())
	defer cancel()
	for began := time.Now(); ctx.Err() == nil; wait.Pause(ctx, g.refusals, timeouts.PollMemory.Of(n.cfg.ElectionTimeout)) {
		l, leadership := n.leader.current()
		own := g.report("")
		switch {
		case l.ID != "" || own.Term > term || n.voter.MayVote() != nil:
			return
		case own.Term < term:
			began = time.Now()
			continue
		}
		g.deposed.Store(&e)
		lost := g.refused.Load() == term && !n.ballot.promised(term, n.cfg.ID)
		if lost || time.Since(began) > n.timing().RankAgain() {
			if n.Raft().State() != raft.Follower { // raft lets a candidate start over only after its timeout
				own.Will = transport.Declines
			}
			defer context.AfterFunc(leadership, cancel)()
			g.fill(ctx, e.LeaderID, own)
		}
	}
}

// noteRefusal records that the candidate of term lacks a vote.
func (g *goneWatch) noteRefusal(term uint64) {
	g.refused.Store(term)
	wait.Wake(g.refusals)
}

// stillRefuses reports whether a member was the last leader, was deposed because it refused
// connections, and still does. It may be running behind a firewall, and would only be deposed
// again.
func (g *goneWatch) stillRefuses(id string) bool {
	e := g.deposed.Load()
	return e != nil && e.LeaderID == id && e.Term == g.node.leader.ledTerm.Load() && g.peers.RefusedSince(id, e.At)
}

// isGone asks the leader until it answers, or its machine refuses the connection.
func (g *goneWatch) isGone(ctx context.Context, l Leader, e Election) bool {
	for pause := time.Millisecond; ; pause *= 2 {
		r, err := g.peers.Ask(ctx, l.ID, l.Addr)
		switch {
		case err == nil:
			if r.Will == transport.Leads {
				g.term.Store(0)
			}
			return r.Resigned(e.Term)
		case g.peers.RefusedSince(l.ID, e.At):
			return true
		case wait.Pause(ctx, nil, pause) != nil:
			return false
		}
	}
}

// awaitDelay follows the reports of the other followers, and returns true once this member should
// campaign.
func (g *goneWatch) awaitDelay(ctx context.Context, leader string, own transport.FailoverReport) bool {
	n := g.node
	voters := g.node.Voters()
	began := time.Now()
	others := n.otherFollowers(voters, leader)
	reports, latest := make(chan transport.FailoverReport), map[string]transport.FailoverReport{}
	for _, v := range others {
		g.peers.Prepare(string(v.ID))
		n.cfg.Go(func() { g.poll(ctx, v, reports) })
	}
	var agreed time.Time // when a majority first agreed
	var due <-chan time.Time
	for chance := rand.Float64(); ; {
		select {
		case <-ctx.Done():
			return false
		case <-due:
			return true
		case r := <-reports:
			if n.CheckCandidate(r.ID) != nil {
				r.Will = transport.Declines
			}
			latest[r.ID] = r
		}
		since := cmp.Or(agreed, time.Now())
		reported := election.Reports{Own: own, Others: slices.Collect(maps.Values(latest)), Voters: len(voters),
			Missing: len(latest) < len(others), Exchange: since.Sub(began)}
		due = nil
		if delay, campaigns := n.timing().Delay(reported, chance); campaigns {
			agreed = since
			due = time.After(time.Until(since.Add(delay)))
		}
	}
}

// poll sends a follower's reports until ctx is done. After a failure, that report is empty.
func (g *goneWatch) poll(ctx context.Context, v raft.Server, reports chan<- transport.FailoverReport) {
	for pause := time.Millisecond; ctx.Err() == nil; pause = min(2*pause, timeouts.PollPeer.Of(g.node.cfg.ElectionTimeout)) {
		r, err := g.peers.Ask(ctx, string(v.ID), string(v.Address))
		if err != nil {
			r = transport.FailoverReport{ID: string(v.ID)}
		}
		select {
		case reports <- r:
			wait.Pause(ctx, nil, pause)
		case <-ctx.Done():
		}
	}
}

// report returns this member's report for another one.
func (g *goneWatch) report(asker string) transport.FailoverReport {
	n := g.node
	term := n.Raft().CurrentTerm()
	if found := g.found.Load(); found != nil && found.Term == term {
		r := *found
		r.Gone = n.CheckCandidate(asker) == nil // in place of the pre-vote
		return r
	}
	end := n.log.end()
	return transport.FailoverReport{ID: n.cfg.ID, Term: term, Will: g.will(), LogTerm: end.Term, LogIndex: end.Index}
}

func (g *goneWatch) will() transport.Will {
	if g.node.Raft().State() == raft.Leader {
		return transport.Leads
	}
	return g.node.voter.Will()
}

// prepare opens the connection to a member that may soon be this one's leader or follower. Its
// handshakes then overlap with the election.
func (n *Node) prepare(id string) {
	if n.cfg.Failover != nil {
		n.cfg.Failover.Prepare(id)
	}
}

// ExpectElection opens the connections that this member would need as the next leader or its
// follower.
func (n *Node) ExpectElection() {
	leader, _, _ := n.Leader()
	for _, v := range n.otherFollowers(n.Voters(), leader) {
		n.prepare(string(v.ID))
	}
}

// answers implements transport.FailoverVoter.
type answers struct{ node *Node }

func (a answers) Report(asker string) transport.FailoverReport { return a.node.gone.report(asker) }
func (a answers) Refused(term uint64)                          { a.node.gone.noteRefusal(term) }

func (a answers) Supports(candidate transport.FailoverReport) bool {
	supports := a.node.preVotes.supports(candidate)
	if supports {
		a.node.prepare(candidate.ID)
	}
	return supports
}
