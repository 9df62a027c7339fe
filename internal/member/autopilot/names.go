package autopilot

import (
	"slices"

	"github.com/replkv/replkv/kv"
)

// This file keeps the replicas of two environments, such as staging and production, apart even if
// they share a secret. A stale DNS record can lead an empty replica to the wrong cluster, and a
// copy of a volume contains the addresses of the original cluster.

// Newcomer describes a replica that contacts a member from an address which that member does not
// know.
type Newcomer struct {
	kv.Member
	Arrival ArrivalKind
	// NamesUnknown is true if the replica has not sent its Names, because it joins without
	// resolving any name.
	NamesUnknown bool
	Names        []string // its Settings.Join, or the addresses in its Settings.List
	SelfResolved bool     // it has found itself when it resolved Names, or may yet do so
}

// ArrivalKind says why a replica appears at an unknown address.
type ArrivalKind uint8

const (
	AsksToJoin    ArrivalKind = iota // it is new, and asks to join the cluster
	HasMoved                         // it has the data directory of a known member, or a copy of it
	AddedByLeader                    // a leader has added it, but the checking member has not seen that change yet
)

// ResolvedName says which replicas a DNS name leads to when the checking member resolves it.
// Comparing the names themselves would prove nothing, because a short name resolves differently in
// each Kubernetes namespace.
type ResolvedName struct {
	Failed      bool // the DNS lookup has failed
	HasNewcomer bool
	Members     []string // the IDs of the cluster's members that it resolves to, without duplicates
	HasUnknown  bool     // it also resolves to an address of neither a member nor the newcomer
}

// SkipsNameCheck reports whether the newcomer is accepted without resolving any name, for example
// because it was configured with a member's address.
func (c *Newcomer) SkipsNameCheck(members []kv.Member) bool {
	return c.NamesUnknown || slices.ContainsFunc(members, func(m kv.Member) bool { return m.ID != c.ID && slices.Contains(c.Names, m.Addr) })
}

// InSameEnvironment reports whether the newcomer belongs to the same deployment as the checking
// member. own is what the checking member's Settings.Join resolves to, and theirs is what the
// newcomer's Names resolve to.
func (c *Newcomer) InSameEnvironment(own, theirs []ResolvedName, members []kv.Member) bool {
	finds := func(r ResolvedName) bool { return r.HasNewcomer }
	findsMember := func(r ResolvedName) bool { return len(r.Members) > 0 }
	oneMember := func(r ResolvedName) bool { return len(r.Members) == 1 && !r.HasUnknown && !r.HasNewcomer }
	switch {
	case slices.ContainsFunc(own, finds), c.SkipsNameCheck(members), !c.SelfResolved && slices.ContainsFunc(theirs, oneMember):
		return true
	case c.Arrival == AddedByLeader && !slices.ContainsFunc(own, func(r ResolvedName) bool { return !r.Failed }):
		return true // a member that has missed a rollout must be able to vote while DNS is down
	}
	// The newcomer may use another name of this cluster. Such a name also resolves to most of the
	// voters, which one or two stale DNS records would not. The newcomer counts among those voters
	// only if the cluster's old name no longer resolves to any member.
	renamed := c.Arrival == HasMoved && !slices.ContainsFunc(own, findsMember)
	voters, named := 0, 0
	for _, m := range members {
		if m.Nonvoter || (m.ID == c.ID && !renamed) {
			continue
		}
		voters++
		if m.ID == c.ID || slices.ContainsFunc(theirs, func(r ResolvedName) bool { return slices.Contains(r.Members, m.ID) }) {
			named++
		}
	}
	return named > voters/2 && slices.ContainsFunc(theirs, finds) && slices.ContainsFunc(theirs, findsMember)
}
