package place

import (
	"slices"

	"github.com/replkv/replkv/kv"
)

// This file keeps the replicas of two environments apart, although they have one secret. A stale record can lead an empty
// replica to the wrong cluster, and a copy of a volume knows the addresses of the original.

// Claim is a replica that is new to the cluster, or is at a new address.
type Claim struct {
	kv.Member
	Names  []string // its Settings.Join; empty if it looks up no names
	Listed bool     // they stand for the replica itself, as it resolves them, or may yet do so
}

// Resolved is who answers under one name, as a present member resolves it. Equal spelling proves nothing, because a
// short name means something else in each namespace.
type Resolved struct {
	Claimant bool
	Members  []string // the IDs of present members, each once
	Others   bool     // it also stands for somebody else
}

// ByAddressOf reports whether the replica has been given the address of a member, or no name. No name needs to stand for
// it then.
func (c *Claim) ByAddressOf(members []kv.Member) bool {
	return len(c.Names) == 0 || slices.ContainsFunc(members, func(m kv.Member) bool { return m.ID != c.ID && slices.Contains(c.Names, m.Addr) })
}

// Belongs reports whether the replica is of this environment. own is what the present member's names stand for, and
// theirs what those in the claim do.
func (c *Claim) Belongs(own, theirs []Resolved, members []kv.Member) bool {
	finds := func(r Resolved) bool { return r.Claimant }
	findsMember := func(r Resolved) bool { return len(r.Members) > 0 }
	oneMember := func(r Resolved) bool { return len(r.Members) == 1 && !r.Others && !r.Claimant }
	if slices.ContainsFunc(own, finds) || c.ByAddressOf(members) || !c.Listed && slices.ContainsFunc(theirs, oneMember) {
		return true
	}
	// Another name of this cluster also stands for most of its voters, which a stale record or two do not.
	voters, named := 0, 0
	for _, m := range members {
		if m.Nonvoter {
			continue
		}
		if voters++; m.ID == c.ID || slices.ContainsFunc(theirs, func(r Resolved) bool { return slices.Contains(r.Members, m.ID) }) {
			named++
		}
	}
	return named > voters/2 && slices.ContainsFunc(theirs, finds) && slices.ContainsFunc(theirs, findsMember)
}
