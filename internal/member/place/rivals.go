package place

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/kv"
)

// This file prevents a split brain between members that have the same list, but belong to different clusters. That
// happens if a backup is restored on each machine, or if a member has once run without the list.
//
// At most one of those clusters has a majority of the list. Each of the others looks for a rival, which is a listed
// member of a different cluster that has a leader. While it knows of one, it serves no writes and no linearizable reads.

// SplitAdvice says what to do about listed members that belong to different clusters.
const SplitAdvice = `clusters are never merged, so choose the one to keep; save the keys of the others with "replkv export --local" or "replkv backup", ` +
	"stop their members, move their directories away, and start them again"

// Rivalry is what a member has found out about rivals.
type Rivalry struct {
	Checked bool   // it has asked the listed members since its start, or has no need to
	Rivals  string // describes them; "" if there are none
}

// rivalNotes are the part of Notes that this file uses.
type rivalNotes struct {
	asked, seen time.Time // when the member has last looked for rivals, and when it has last found one
	addrs       []string  // where it has found them
}

// LacksMajority reports whether a cluster with these members has no majority of the list.
func (s *Settings) LacksMajority(members []kv.Member) bool {
	in := 0
	for _, listed := range s.List {
		if slices.ContainsFunc(members, func(m kv.Member) bool { return m.ID == listed.ID }) {
			in++
		}
	}
	return s.Search == ByList && in <= len(s.List)/2
}

// hasLeader reports whether the peer's cluster has a leader. A sole voter needs no other member to become one.
func (p *Peer) hasLeader() bool {
	table := kv.Membership{Members: p.Members}
	own, in := table.Find(p.ID)
	return p.Leader.ID != "" || in && !own.Nonvoter && table.Voters() == 1
}

// checkRivals updates the notes' Rivalry. It returns a step if it must first ask the listed members.
func (r *round) checkRivals() (_ Step, due bool) {
	n := &r.notes.rivals
	if !r.LacksMajority(r.Members) {
		r.notes.Rivalry, *n = Rivalry{Checked: true}, rivalNotes{}
		return Step{}, false
	}
	if r.Now.Sub(n.asked) < r.takes(timeouts.ScanList) {
		return Step{}, false
	}
	if step, due := r.greetAll(); due {
		return step, true
	}
	n.asked, r.notes.Rivalry.Checked = r.Now, true
	rivals := only(r.answers.Peers, func(p *Peer) bool {
		return p.joined() && !r.related(p) && p.hasLeader() && slices.ContainsFunc(r.List, func(m kv.Member) bool { return m.Addr == p.At })
	})
	if len(rivals) > 0 {
		var names []string
		for _, p := range rivals {
			names = append(names, p.ID+" at "+p.At)
		}
		n.seen, n.addrs = r.Now, addresses(rivals)
		r.notes.Rivalry.Rivals = fmt.Sprintf("the cluster of %s has no majority of the listed members, and another cluster with a leader runs on %s", r.ID, strings.Join(names, " and on "))
		return Step{}, false
	}
	// A rival that is silent or has no leader may only be restarting, or in an election.
	emptied := only(r.answers.Peers, func(p *Peer) bool { return slices.Contains(n.addrs, p.At) && (!p.joined() || r.related(p)) })
	if len(emptied) == len(n.addrs) || r.Now.Sub(n.seen) > r.takes(timeouts.ForgetRival) {
		r.notes.Rivalry.Rivals, n.addrs = "", nil
	}
	return Step{}, false
}
