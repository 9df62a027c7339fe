package timeline

import (
	"errors"
	"slices"
	"time"

	"github.com/replkv/replkv/kv"
)

// This file decides what follows from the plan for a cluster's newest point: whether the cluster may count on it, and whether
// a base is due. Nothing else goes into that, so a new leader comes to the same result.

// These are the reasons why a restore would not give a cluster's data.
var (
	errUnchecked = errors.New("the archive has not been checked yet")
	errNoBase    = errors.New("the archive has no base that this cluster's writes follow")
	errBacklog   = errors.New("the archive does not have the writes since its base yet")
	errNewLeader = errors.New("the new leader has not seen the writes of the previous one in the archive yet")
	errDoubted   = errors.New("the newest base may have a wrong value, because members have differed since")
)

// exposure returns why a cluster cannot count on the plan for its newest point, or nil. p may be nil.
func (p *plan) exposure() error {
	switch {
	case p == nil:
		return errNoBase
	case p.doubted():
		return errDoubted
	}
	return nil
}

// doubted reports whether the plan begins with a base that a mark in its timeline has put in doubt.
func (p *plan) doubted() bool { return p != nil && p.root().base.index <= p.timeline.doubt }

// replacedBy reports whether the plan's base was put in doubt before a newer one was taken.
func (p *plan) replacedBy(newer *object) bool {
	older := p.root().base
	return slices.ContainsFunc(p.legs(), func(leg *plan) bool {
		return slices.ContainsFunc(leg.timeline.doubts, func(index uint64) bool { return older.index <= index && index < newer.index })
	})
}

const (
	// longestBaseInterval is the longest time between two bases of a store that changes.
	longestBaseInterval = 24 * time.Hour
	// A leader takes a base if a restore would cross baseJoints. If its cluster never lives long enough for that, the restore
	// that has crossed mostJoints does.
	baseJoints, mostJoints = 3, 8
)

// basePolicy contains the settings and the facts that decide whether a base is due.
type basePolicy struct {
	key       keyID
	format    kv.Format
	retention time.Duration
	limits    limits
	now       time.Time
}

// due reports whether a cluster needs a base, given the plan for its newest point. p may be nil.
func (b basePolicy) due(all claims, p *plan) bool {
	if p.exposure() != nil {
		return true
	}
	legs := p.legs()
	base, cost := legs[0].base, int64(0)
	if base.key != b.key || base.format < b.format || len(legs) > baseJoints {
		return true
	}
	for _, leg := range legs {
		if leg.parent != nil && !all.continues(leg.timeline.name, leg.parent.timeline) { // a branch should outlast the other one
			return true
		}
		for _, o := range leg.chunks {
			if cost += max(o.size, b.limits.leastCost); o.key != b.key {
				return true
			}
		}
	}
	interval := longestBaseInterval
	if b.retention > 0 { // only what lies before a base can be deleted
		interval = min(interval, b.retention/2)
	}
	// Replaying a byte of log takes at least twice as long as loading a byte of a base.
	return cost > max(b.limits.leastReplay, base.size/2) || p.end().revision > base.revision && b.now.Sub(base.modified) > interval
}
