package autopilot

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/kv"
)

// This file prevents a split brain between members that have the same Settings.List, but belong to
// different clusters. That happens if a backup is restored on each machine, or if a member has once
// run without the list.
//
// At most one of those clusters contains a majority of the listed members. Each of the others looks
// for a listed member of a different cluster that has a leader. While it knows of one, it serves no
// writes and no linearizable reads.

// SplitBrainAdvice tells an operator what to do if the listed members belong to different clusters.
const SplitBrainAdvice = `clusters are never merged, so choose the one to keep; save the keys of the others with "replkv export --local" or "replkv backup", ` +
	"stop their members, move their directories away, and start them again"

// SplitBrainStatus says whether a member has found another cluster with a leader among the members
// in its list.
type SplitBrainStatus struct {
	Checked       bool   // the member has probed the listed members since its start, or does not need to
	OtherClusters string // a description of the other clusters; "" if there are none
}

// splitBrainNotes is what checkSplitBrain remembers between rounds.
type splitBrainNotes struct {
	probedAt, foundAt time.Time // when the member last looked for another cluster, and when it last found one
	addrs             []string  // the addresses at which it found that cluster's members
}

// LacksMajority reports whether a cluster with these members contains at most half of the members
// in Settings.List. It is always false for a member that does not find its peers by a list.
func (s *Settings) LacksMajority(members []kv.Member) bool {
	in := 0
	for _, listed := range s.List {
		if slices.ContainsFunc(members, func(m kv.Member) bool { return m.ID == listed.ID }) {
			in++
		}
	}
	return s.Search == ByList && in <= len(s.List)/2
}

// hasLeader reports whether the peer's cluster has a leader. A peer that is the only voter counts
// as one, because it needs no other member to win an election. A leader of too few voters does not
// count, because a restored cluster may have replaced its own.
func (p *PeerInfo) hasLeader() bool {
	table := kv.Membership{Members: p.Members}
	own, in := table.Find(p.ID)
	return !p.FewVoters && (p.Leader.ID != "" || (in && !own.Nonvoter && table.Voters() == 1))
}

// checkSplitBrain looks for another cluster among the listed members, and updates Notes.Rivalry. It
// returns a step if it must first probe those members.
func (r *decisionRound) checkSplitBrain() (_ Step, due bool) {
	n := &r.notes.splitBrain
	if !r.LacksMajority(r.Members) {
		r.notes.Rivalry, *n = SplitBrainStatus{Checked: true}, splitBrainNotes{}
		return Step{}, false
	}
	if r.Now.Sub(n.probedAt) < r.timeout(timeouts.ScanList) {
		return Step{}, false
	}
	if step, due := r.probeAll(); due {
		return step, true
	}
	n.probedAt, r.notes.Rivalry.Checked = r.Now, true
	others := filterPeers(r.answers.Peers, func(p *PeerInfo) bool {
		return p.hasCluster() && !r.sameHistoryAs(p) && p.hasLeader() && slices.ContainsFunc(r.List, func(m kv.Member) bool { return m.Addr == p.At })
	})
	if len(others) > 0 {
		var names []string
		for _, p := range others {
			names = append(names, p.ID+" at "+p.At)
		}
		n.foundAt, n.addrs = r.Now, addresses(others)
		r.notes.Rivalry.OtherClusters = fmt.Sprintf("the cluster of %s has no majority of the listed members, and another cluster with a leader runs on %s", r.ID, strings.Join(names, " and on "))
		return Step{}, false
	}
	// Do not forget the other cluster as soon as it is unreachable or has no leader, because it may
	// only be restarting or electing one.
	emptied := filterPeers(r.answers.Peers, func(p *PeerInfo) bool {
		return slices.Contains(n.addrs, p.At) && (!p.hasCluster() || r.sameHistoryAs(p))
	})
	if len(emptied) == len(n.addrs) || r.Now.Sub(n.foundAt) > r.timeout(timeouts.ForgetRival) {
		r.notes.Rivalry.OtherClusters, n.addrs = "", nil
	}
	return Step{}, false
}
