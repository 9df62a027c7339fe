package condition

import "slices"

// FirstCheck is how a new replica stands with its first comparison. Until that has a result, the
// replica cannot take the place of an independent state, because it may be a copy of a wrong one.
type FirstCheck uint8

const (
	FirstCheckDone    FirstCheck = iota // there is nothing to wait for
	FirstCheckDue                       // it must compare its data with an independent state that answers
	FirstCheckStalled                   // only members that do not answer may have an independent state
)

// FirstCheckOf decides for the member self, whose present state has no result yet. members includes it.
func FirstCheckOf(self string, members []Peer, d Dispute) FirstCheck {
	var votes []Vote
	for _, p := range members {
		if p.ID == self && len(p.Sources) == 0 && !d.IsOpen() {
			return FirstCheckDone // it has applied the whole log itself, or has been compared
		}
		if p.ID == self || (p.Err == nil && p.Grade.MayCompare()) {
			votes = append(votes, Vote{ID: p.ID, Sources: p.Sources})
		}
	}
	switch {
	case Corroborated(votes):
		return FirstCheckDue
	case slices.ContainsFunc(members, func(p Peer) bool { return p.Err != nil }):
		return FirstCheckStalled
	}
	return FirstCheckDone
}
