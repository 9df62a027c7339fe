package catalog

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
	ErrUnchecked = errors.New("the archive has not been checked yet")
	ErrNoBase    = errors.New("the archive has no base that this cluster's writes follow")
	ErrBacklog   = errors.New("the archive does not have the writes since its base yet")
	ErrNewLeader = errors.New("the new leader has not seen the writes of the previous one in the archive yet")
	ErrDoubted   = errors.New("the newest base may have a wrong value, because members have differed since")
)

// Exposure returns why a cluster cannot count on the plan for its newest point, or nil. p may be nil.
func (p *Plan) Exposure() error {
	switch {
	case p == nil:
		return ErrNoBase
	case p.Doubted():
		return ErrDoubted
	}
	return nil
}

// Doubted reports whether the plan begins with a base that a mark in its timeline has put in doubt.
func (p *Plan) Doubted() bool { return p != nil && p.Root().Base.Index <= p.Timeline.Doubt }

// ReplacedBy reports whether the plan's base was put in doubt before a newer one was taken.
func (p *Plan) ReplacedBy(newer *Object) bool {
	older := p.Root().Base
	return slices.ContainsFunc(p.Legs(), func(leg *Plan) bool {
		return slices.ContainsFunc(leg.Timeline.doubts, func(index uint64) bool { return older.Index <= index && index < newer.Index })
	})
}

const (
	// longestBaseInterval is the longest time between two bases of a store that changes.
	longestBaseInterval = 24 * time.Hour
	// A leader takes a base if a restore would cross BaseJoints. If its cluster never lives long enough for that, the restore
	// that has crossed MostJoints does.
	BaseJoints, MostJoints = 3, 8
)

// BasePolicy contains the settings and the facts that decide whether a base is due.
type BasePolicy struct {
	Key       KeyID
	Format    kv.Format
	Retention time.Duration
	// A chunk costs a restore at least LeastCost bytes. No base is worth taking before a restore costs LeastReplay.
	LeastCost, LeastReplay int64
	Now                    time.Time
}

// Due reports whether a cluster needs a base, given the plan for its newest point. p may be nil.
func (b BasePolicy) Due(all Claims, p *Plan) bool {
	if p.Exposure() != nil {
		return true
	}
	legs := p.Legs()
	base, cost := legs[0].Base, int64(0)
	if base.Key != b.Key || base.Format < b.Format || len(legs) > BaseJoints {
		return true
	}
	for _, leg := range legs {
		if leg.Parent != nil && !all.Continues(leg.Timeline.Name, leg.Parent.Timeline) { // a branch should outlast the other one
			return true
		}
		for _, o := range leg.Chunks {
			if cost += max(o.Size, b.LeastCost); o.Key != b.Key {
				return true
			}
		}
	}
	interval := longestBaseInterval
	if b.Retention > 0 { // only what lies before a base can be deleted
		interval = min(interval, b.Retention/2)
	}
	// Replaying a byte of log takes at least twice as long as loading a byte of a base.
	return cost > max(b.LeastReplay, base.Size/2) || p.End().Revision > base.Revision && b.Now.Sub(base.Modified) > interval
}
