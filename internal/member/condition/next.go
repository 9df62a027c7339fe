package condition

import (
	"cmp"
	"slices"

	"github.com/replkv/replkv/kv"
)

// Peer is a row in a member's table of the other members.
type Peer struct {
	kv.Member
	Condition       // zero if Err is set
	Err       error // why the member has not reported its condition
	// Ready is known only to the leader. It is true if the member has caught up, so that it could
	// lead at once.
	Ready bool
}

func (p *Peer) sends() bool { return p.Err == nil && p.Grade.MaySend() }

// Situation is all that a member's next step depends on.
type Situation struct {
	Condition
	Peers  []Peer
	Leads  bool
	Leader string // "" if none is known
	// LogDamaged is true if log entries are damaged that the state contains already.
	LogDamaged bool
	// Trusted are the members whose state may replace this one's. For a Damaged member, they are
	// those in which its last comparison has found no difference. For an Outvoted one, they are the
	// majority, or nil if unknown.
	Trusted []string
}

// Action is the kind of a Step.
type Action uint8

const (
	Nothing  Action = iota
	HandOver        // transfer the leadership to the first of Step.Peers
	Compare         // compare the data that can still be read with that of the peers
	Fetch           // replace the state with that of the first of Step.Peers that sends it
	DropLog         // delete the damaged beginning of the log
	Stop            // stop the member
	// The others say why the member cannot be repaired yet.
	AwaitSource   // no peer can send a state
	AwaitMajority // members differ, and this one may have the only right copy
	AwaitTurn     // another member is being repaired
)

// Step is what a member does next.
type Step struct {
	Action Action
	Peers  []Peer // the best first
}

// Next returns a member's next step.
func Next(s *Situation) Step {
	if s.Leads && !s.Grade.MayLead() {
		fitter := slices.DeleteFunc(Successors(s.Peers), func(p Peer) bool { return p.Grade >= s.Grade })
		if len(fitter) > 0 {
			return Step{HandOver, fitter}
		}
	}
	switch {
	case s.Grade == Damaged:
		return replaceDamaged(s)
	case s.Grade == ReadOnly:
		return Step{Action: AwaitSource}
	case s.Grade > ReadOnly && len(s.Peers) == 0:
		return Step{Action: Stop}
	case s.Grade > ReadOnly:
		return replaceRefused(s)
	case s.LogDamaged:
		return Step{Action: DropLog}
	}
	return Step{}
}

// Successors returns the voters that could take over the leadership at once, the fittest first. A
// transfer to another member would hold up writes until it has failed.
func Successors(peers []Peer) []Peer {
	peers = slices.DeleteFunc(slices.Clone(peers), func(p Peer) bool { return p.Err != nil || p.Nonvoter || !p.Ready })
	slices.SortStableFunc(peers, func(a, b Peer) int { return cmp.Compare(a.reluctance(), b.reluctance()) })
	return peers
}

// Willing reports whether a member would keep the leadership.
func (c *Condition) Willing() bool { return c.Grade.MayLead() && !c.Stopping && !c.AvoidsLeading }

// reluctance orders the members that could lead. One that avoids it is still better than one that
// stops, or is unfit.
func (c *Condition) reluctance() int {
	n := int(max(c.Grade, Well))
	switch {
	case !c.Grade.MayLead():
		n += 3 * int(Flawed)
	case c.Stopping:
		n += 2 * int(Flawed)
	case c.AvoidsLeading:
		n += int(Flawed)
	}
	return n
}

// replaceDamaged decides for a state that can still be read. It is an independent copy, and perhaps
// the only right one. So it is compared before it is replaced.
func replaceDamaged(s *Situation) Step {
	sources := senders(s, nil)
	switch trusted := senders(s, s.Trusted); {
	case s.Dispute != nil:
		return Step{Action: AwaitMajority}
	case len(sources) == 0:
		return Step{Action: AwaitSource}
	case len(s.Trusted) == 0 || len(trusted) == 0:
		return Step{Action: Compare}
	default:
		return fetch(s, trusted)
	}
}

// replaceRefused decides for a state that counts in no comparison, so that replacing it costs no
// vote.
func replaceRefused(s *Situation) Step {
	var trusted []string
	if s.Grade == Outvoted && slices.ContainsFunc(s.Peers, func(p Peer) bool { return slices.Contains(s.Trusted, p.ID) }) {
		trusted = s.Trusted
	}
	return fetch(s, senders(s, trusted))
}

func fetch(s *Situation, from []Peer) Step {
	switch {
	case len(from) == 0:
		return Step{Action: AwaitSource}
	case slices.ContainsFunc(s.Peers, func(p Peer) bool { return p.Fetching }):
		return Step{Action: AwaitTurn}
	}
	return Step{Fetch, from}
}

// senders returns the peers that may send their state, among those in only unless that is empty.
// Those with a dispute come last. Among the others, the leader does, because it has other work.
func senders(s *Situation, only []string) []Peer {
	peers := slices.DeleteFunc(slices.Clone(s.Peers), func(p Peer) bool {
		return !p.sends() || (len(only) > 0 && !slices.Contains(only, p.ID))
	})
	rank := func(p Peer) int {
		switch {
		case p.Dispute != nil:
			return 2
		case p.ID == s.Leader:
			return 1
		}
		return 0
	}
	slices.SortStableFunc(peers, func(a, b Peer) int { return cmp.Compare(rank(a), rank(b)) })
	return peers
}
