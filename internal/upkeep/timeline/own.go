package timeline

import (
	"cmp"
	"context"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/upkeep/catalog"
)

// This file finds a cluster's own timeline. Copies of its disks have the same directories and the same lineage, but each
// start of a member appends an entry that no other start has. So seals tell the writers apart.

// kinship is what a member's log says about an entry in the archive.
type kinship int

const (
	unknown kinship = iota // the log does not have that index
	ours
	foreign
)

// history is a member's committed log.
type history struct {
	log     logReader
	applied uint64
	// complete is true if the member had applied everything that was committed when the archive was listed.
	complete bool
}

func (h history) of(index, seal uint64) kinship {
	var entry raft.Log
	switch {
	case index > h.applied && h.complete:
		return foreign
	case index == 0 || index > h.applied || h.log.GetLog(index, &entry) != nil:
		return unknown
	case catalog.SealOf(&entry) == seal:
		return ours
	}
	return foreign
}

// candidate is a timeline that has been claimed for a member's directories.
type candidate struct {
	claim   *catalog.Claim
	tip     *catalog.Contents
	is      kinship
	proven  uint64          // the newest entry that is known to be in both
	foreign *catalog.Object // the one that begins earliest, or nil
}

// examine compares a candidate with the log.
func (h history) examine(x *candidate) {
	c, tip := x.claim, x.tip
	if tip.Furthest() == nil {
		x.is, x.proven = h.of(c.Index, c.Seal), c.Index
	}
	for _, o := range tip.Objects() {
		switch is := h.of(o.Index, o.Seal); {
		case is == foreign && (x.foreign == nil || o.First < x.foreign.First):
			x.is, x.foreign = foreign, o
		case is == ours:
			x.is, x.proven = max(x.is, ours), max(x.proven, o.Index)
		}
	}
}

// choose returns the timeline that the cluster has written last, or nil. all has the newest claim first, and remembered
// is the member's previous result. The cluster must leave that timeline unless ok is true.
func choose(all []*candidate, remembered string) (x *candidate, ok bool) {
	// A leader follows the newest claim, so an older one without data has been overruled.
	all = slices.DeleteFunc(slices.Clone(all), func(x *candidate) bool { return x.tip.Furthest() == nil && x.is != ours && x != all[0] })
	for _, y := range all {
		if y.is == ours && (x == nil || x.unused() && !y.unused() || x.unused() == y.unused() && y.proven > x.proven) {
			x = y
		}
	}
	if x != nil || len(all) == 0 {
		return x, true
	}
	i := slices.IndexFunc(all, func(x *candidate) bool { return x.claim.Timeline == remembered })
	x = all[max(i, 0)]
	return x, x.is == unknown && (i >= 0 || len(all) == 1)
}

// choose examines the candidates, and calls the function choose.
func (h history) choose(all []*candidate, remembered string) (x *candidate, ok bool) {
	for _, x := range all {
		h.examine(x)
	}
	return choose(all, remembered)
}

// certain reports whether no later leader will prefer another timeline. The first claim of a new cluster may still be overruled.
func (x *candidate) certain() bool { return x.tip.Furthest() != nil || x.claim.Origin.Timeline != "" }

// unused reports whether nothing speaks for a timeline but its claim.
func (x *candidate) unused() bool { return x.tip.Furthest() == nil && !x.claim.Split }

// maxTaken keeps a claim below maxClaimBytes.
const maxTaken = 10_000

// split returns the claim of a timeline that branches off before the first foreign object of x.
func (h history) split(x *candidate, witnesses []string, term uint64) *catalog.Claim {
	c := &catalog.Claim{Split: true, Origin: catalog.Origin{Timeline: x.claim.Timeline, Line: x.claim.Origin.Line}, Retention: x.claim.Retention}
	other := cmp.Or(x.foreign, &catalog.Object{})
	for _, o := range x.tip.Objects() {
		switch {
		case h.of(o.Index, o.Seal) != ours:
		case o.Index >= other.First && len(c.Took) < maxTaken:
			c.Took = append(c.Took, o.Seal)
		case o.Index < other.First && o.Revision > c.Origin.Revision:
			c.Origin.Point = o.Point()
		}
	}
	c.Timeline = catalog.Digest("timeline", witnesses, term, x.claim.Timeline, other.Name) // a retry gets the same name, but the copy does not
	return c
}

// candidates lists the timelines that have been claimed for these witnesses. Of the one that the member remembers, it leaves
// out the chunks that end before from.
func (u *Uploader) candidates(ctx context.Context, all catalog.Claims, witnesses []string, from uint64) (out []*candidate, err error) {
	own, remembered := all.Of(witnesses), u.remembered()
	unclaimed := remembered != "" && !all.Claimed(remembered) // the archive has lost the claims
	if unclaimed {
		own = append(own, &catalog.Claim{Timeline: remembered, Origin: u.restored().Origin})
	}
	for _, c := range own {
		x, after := &candidate{claim: c}, from
		if c.Timeline != remembered {
			after = 0
		}
		if x.tip, err = u.reader.tip(ctx, all, c.Timeline, after, catalog.AnyIndex); err != nil {
			return nil, err
		}
		if c.Name != "" || x.tip.Furthest() != nil {
			out = append(out, x)
		}
	}
	return out, nil
}

// history returns this member's committed log.
func (u *Uploader) history(complete bool) history {
	return history{log: u.cfg.Log, applied: u.cfg.State.State().Index, complete: complete}
}
