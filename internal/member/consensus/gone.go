package consensus

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/bridge/vacancy"
	"github.com/replkv/replkv/internal/member/timeouts"
)

// goneWatch replaces a leader whose process has ended, without waiting for a timeout. Package vacancy decides.
//
// Invariant: it only chooses when an election begins, which cannot affect raft's safety.
type goneWatch struct {
	node  *Node
	peers vacancy.Peers
	// found is this member's report while it finds its leader gone. It does not follow the log, so that all
	// members rank the same reports.
	found    atomic.Pointer[vacancy.Report]
	term     atomic.Uint64 // the latest term whose leader it has found gone, unless that was wrong
	checking atomic.Bool   // check is running
	stood    uint64        // the latest term in which it has campaigned; only used by run
}

// voteSyncs is how many syncs a candidate may make before it has asked all voters.
const voteSyncs = 5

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
		if l.ID != "" && !l.Self && l.ID == e.LeaderID && e.Term > g.stood && n.IsVoter(n.cfg.ID) && g.peers.LostSince(l.ID, time.Now().Add(-n.patience())) {
			ctx, cancel := context.WithTimeout(leadership, n.campaignTime()) // then raft's own timeout applies
			g.check(ctx, l, e)
			cancel()
		}
	}
}

// check campaigns if the leader is gone, and it is this member's turn.
func (g *goneWatch) check(ctx context.Context, l Leader, e Election) {
	n := g.node
	g.checking.Store(true)
	defer g.checking.Store(false)
	if !g.isGone(ctx, l, e) {
		return
	}
	for n.Pending() > 0 && wait.Pause(ctx, nil, time.Millisecond) == nil { // the leader's last entries decide the rank
	}
	own := g.report("")
	if own.Gone = true; own.Term != e.Term || n.voter.MayVote() != nil {
		return
	}
	g.term.Store(e.Term)
	g.found.Store(&own)
	defer g.found.Store(nil)

	// The finding stands, for the others too, until the leader changes or answers.
	ctx, cancel := context.WithCancel(ctx)
	defer func() { <-ctx.Done() }()
	n.cfg.Go(func() {
		defer cancel()
		for wait.Pause(ctx, nil, timeouts.PollWaiting.Of(n.cfg.ElectionTimeout)) == nil && g.isGone(ctx, l, e) {
		}
	})
	follows := func() bool {
		return ctx.Err() == nil && n.Raft().State() == raft.Follower && n.Raft().CurrentTerm() == e.Term && g.will() >= vacancy.Reluctant
	}
	if g.awaitTurn(ctx, l.ID, own) && g.peers.Campaign(ctx, follows) {
		g.stood = e.Term
		n.cfg.Logger.Info("starting an election, because a majority finds the leader gone", "leader", l.ID)
	}
}

// isGone asks the leader until it answers, or its machine refuses the connection.
func (g *goneWatch) isGone(ctx context.Context, l Leader, e Election) bool {
	for pause := time.Millisecond; ; pause *= 2 {
		r, err := g.peers.Ask(ctx, l.ID, l.Addr)
		switch {
		case err == nil:
			if r.Will == vacancy.Leads {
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

// awaitTurn follows the reports of the other followers, and returns true once this member should campaign.
func (g *goneWatch) awaitTurn(ctx context.Context, leader string, own vacancy.Report) bool {
	n, voters, began := g.node, g.node.Voters(), time.Now()
	others := n.otherFollowers(voters, leader)
	reports, latest := make(chan vacancy.Report), map[string]vacancy.Report{}
	for _, v := range others {
		g.peers.Prepare(string(v.ID))
		n.cfg.Go(func() { g.poll(ctx, v, reports) })
	}
	var agreed time.Time // when a majority first agreed
	var turn <-chan time.Time
	for spread := 1 + rand.Float64()/2; ; { // in case two members have ranked different reports
		select {
		case <-ctx.Done():
			return false
		case <-turn:
			return true
		case r := <-reports:
			if n.CheckCandidate(r.ID) != nil {
				r.Will = vacancy.Declines
			}
			latest[r.ID] = r
		}
		rank, ok := vacancy.Rank(own, slices.Collect(maps.Values(latest)), len(voters))
		if turn = nil; !ok {
			continue
		}
		if agreed.IsZero() {
			agreed = time.Now()
		}
		exchange := agreed.Sub(began)
		step := n.cfg.Busy.Allow(timeouts.NextCandidate.Of(n.cfg.ElectionTimeout)) + 2*exchange + voteSyncs*n.delays.expected()
		pause := time.Duration(float64(rank) * spread * float64(step))
		if len(latest) < len(others) { // a missing one may go first, or be down
			pause += exchange + timeouts.PollWaiting.Of(n.cfg.ElectionTimeout)
		}
		turn = time.After(time.Until(agreed.Add(pause)))
	}
}

// poll sends a follower's reports until ctx is done. After a failure, that report is empty.
func (g *goneWatch) poll(ctx context.Context, v raft.Server, reports chan<- vacancy.Report) {
	for pause := time.Millisecond; ctx.Err() == nil; pause = min(2*pause, timeouts.PollPeer.Of(g.node.cfg.ElectionTimeout)) {
		r, err := g.peers.Ask(ctx, string(v.ID), string(v.Address))
		if err != nil {
			r = vacancy.Report{ID: string(v.ID)}
		}
		select {
		case reports <- r:
			wait.Pause(ctx, nil, pause)
		case <-ctx.Done():
		}
	}
}

// report returns this member's report for another one.
func (g *goneWatch) report(asker string) vacancy.Report {
	n := g.node
	term := n.Raft().CurrentTerm()
	if found := g.found.Load(); found != nil && found.Term == term {
		r := *found
		r.Gone = n.CheckCandidate(asker) == nil // in place of the pre-vote
		return r
	}
	end := n.log.end()
	return vacancy.Report{ID: n.cfg.ID, Term: term, Will: g.will(), LogTerm: end.Term, LogIndex: end.Index}
}

func (g *goneWatch) will() vacancy.Will {
	if g.node.Raft().State() == raft.Leader {
		return vacancy.Leads
	}
	return g.node.cfg.Will()
}

// prepare opens the connection to a member that may soon be this one's leader or follower. Its handshakes then overlap
// with the election.
func (n *Node) prepare(id string) {
	if n.cfg.Vacancy != nil {
		n.cfg.Vacancy.Prepare(id)
	}
}
