package roster

import (
	"cmp"
	"maps"
	"slices"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/etcd/internal/endpoint"
)

// entry describes a member. Its two parts have separate versions, so that a member that announces
// its name cannot undo an operator's change of its peer URLs. Version 0 is a guess from
// --initial-cluster.
type entry struct {
	Peer  peerPart
	About aboutPart
}

// peerPart is written by MemberAdd and MemberUpdate, and by a member that has moved.
type peerPart struct {
	Version uint64
	URLs    []string
	Voter   bool // the member gets a vote as soon as it has caught up
}

// aboutPart is written by the member itself. As in etcd, it is empty until the member has started.
type aboutPart struct {
	Version    uint64
	Name       string
	ClientURLs []string
}

// The comparisons order equal versions by their content, so that all members choose the same one.

func (a peerPart) compare(b peerPart) int {
	return cmp.Or(cmp.Compare(a.Version, b.Version), slices.Compare(a.URLs, b.URLs), cmp.Compare(count(a.Voter), count(b.Voter)))
}

func (a aboutPart) compare(b aboutPart) int {
	return cmp.Or(cmp.Compare(a.Version, b.Version), cmp.Compare(a.Name, b.Name), slices.Compare(a.ClientURLs, b.ClientURLs))
}

func count(b bool) int {
	if b {
		return 1
	}
	return 0
}

func (e entry) version() uint64 { return max(e.Peer.Version, e.About.Version) }

// awaited reports whether MemberAdd has written the entry, and its member has not announced itself
// since.
func (e entry) awaited() bool {
	return e.About.Version > 0 && e.About.Name == "" && len(e.About.ClientURLs) == 0
}

func (e entry) urls() endpoint.List {
	l, _ := endpoint.ParseList(e.Peer.URLs) // they were checked before they were written
	return l
}

// table contains the entries by member ID. The slices in an entry are never modified.
type table map[string]entry

// merge takes every part of other that is newer. The result does not depend on the order of merges.
func (t table) merge(other table) {
	for id, theirs := range other {
		e := t[id]
		if theirs.Peer.compare(e.Peer) > 0 {
			e.Peer = theirs.Peer
		}
		if theirs.About.compare(e.About) > 0 {
			e.About = theirs.About
		}
		t[id] = e
	}
}

// next returns a version above all others.
func (t table) next() (version uint64) {
	for _, e := range t {
		version = max(version, e.version())
	}
	return version + 1
}

// maxFormer limits the entries of IDs that are not members. Some must stay, because an entry is
// written before its member is added.
const maxFormer = 100

// prune deletes the oldest entries of IDs that are not members.
func (t table) prune(members []replkv.Member) {
	former := slices.DeleteFunc(slices.Sorted(maps.Keys(t)), func(id string) bool { return isMember(members, id) })
	slices.SortStableFunc(former, func(a, b string) int { return cmp.Compare(t[b].version(), t[a].version()) })
	for _, id := range former[min(len(former), maxFormer):] {
		delete(t, id)
	}
}

func isMember(members []replkv.Member, id string) bool {
	return slices.ContainsFunc(members, func(m replkv.Member) bool { return m.ID == id })
}

// at returns the member that has one of the URLs, or "". The store's address of a member counts
// only until its URLs are known, because MemberUpdate frees the old ones.
func (t table) at(members []replkv.Member, urls endpoint.List) string {
	for _, m := range members {
		own := t[m.ID].urls()
		if (len(own) == 0 && urls.Has(m.Addr)) || slices.ContainsFunc(own, func(u endpoint.URL) bool { return urls.Has(u.Addr()) }) {
			return m.ID
		}
	}
	return ""
}
