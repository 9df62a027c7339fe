package place

import (
	"slices"

	"github.com/replkv/replkv/kv"
)

// This file keeps the replicas of two environments apart, although they have one secret. A stale record can lead an empty
// replica to the wrong cluster, and a copy of a volume knows the addresses of the original.

// Claim is a replica at an address that a present member does not know.
type Claim struct {
	kv.Member
	Arrival Arrival
	// Mute is true if it says nothing of its names: its release does not, or it joins and looks up none.
	Mute   bool
	Names  []string // its Settings.Join, or the addresses in its list
	Listed bool     // they stand for the replica itself, as it resolves them, or may yet do so
}

// Arrival is what a Claim is about.
type Arrival uint8

const (
	Joins  Arrival = iota // it asks to join
	Moved                 // it has the directory of a member, or a copy of that
	Joined                // a leader has added it, and the present member has not seen that
)

// Resolved is who answers under one name, as a present member resolves it. Equal spelling proves nothing, because a
// short name means something else in each namespace.
type Resolved struct {
	Failed   bool // the look-up
	Claimant bool
	Members  []string // the IDs of present members, each once
	Others   bool     // it also stands for somebody else
}

// Exempt reports whether no name needs to stand for the replica, for example because it has been given a member's address.
func (c *Claim) Exempt(members []kv.Member) bool {
	return c.Mute || slices.ContainsFunc(members, func(m kv.Member) bool { return m.ID != c.ID && slices.Contains(c.Names, m.Addr) })
}

// Belongs reports whether the replica is of this environment. own is what the present member's names stand for, and
// theirs what those in the claim do.
func (c *Claim) Belongs(own, theirs []Resolved, members []kv.Member) bool {
	finds := func(r Resolved) bool { return r.Claimant }
	findsMember := func(r Resolved) bool { return len(r.Members) > 0 }
	oneMember := func(r Resolved) bool { return len(r.Members) == 1 && !r.Others && !r.Claimant }
	switch {
	case slices.ContainsFunc(own, finds), c.Exempt(members), !c.Listed && slices.ContainsFunc(theirs, oneMember):
		return true
	case c.Arrival == Joined && !slices.ContainsFunc(own, func(r Resolved) bool { return !r.Failed }):
		return true // a member that has missed a rollout must be able to vote while the name server is down
	}
	// Another name of this cluster also stands for most of its voters, which a stale record or two do not. The claimant
	// counts only if the cluster has lost its old name.
	renamed := c.Arrival == Moved && !slices.ContainsFunc(own, findsMember)
	voters, named := 0, 0
	for _, m := range members {
		if m.Nonvoter || m.ID == c.ID && !renamed {
			continue
		}
		if voters++; m.ID == c.ID || slices.ContainsFunc(theirs, func(r Resolved) bool { return slices.Contains(r.Members, m.ID) }) {
			named++
		}
	}
	return named > voters/2 && slices.ContainsFunc(theirs, finds) && slices.ContainsFunc(theirs, findsMember)
}
