package catalog

import (
	"errors"
	"slices"
	"time"

	"github.com/replkv/replkv/kv"
)

// This file decides whether a cluster can rely on its archive, and whether a new base backup is
// due. Both follow only from the plan that restores the cluster's newest data, so a new leader
// reaches the same result as the old one.

// These errors say why a restore might not return a cluster's current data. The cluster resolves
// them without an operator.
var (
	ErrUnchecked   = errors.New("the archive has not been checked yet")
	ErrNoBase      = errors.New("the archive has no base that this cluster's writes follow")
	ErrBacklog     = errors.New("the archive does not have the writes since its base yet")
	ErrNewLeader   = errors.New("the new leader has not seen the writes of the previous one in the archive yet")
	ErrSuspectBase = errors.New("the newest base may have a wrong value, because members have differed since")
)

// CheckReliable returns an error unless a cluster can rely on p, the plan that restores its newest
// data. p is nil if there is no such plan.
func (p *Plan) CheckReliable() error {
	switch {
	case p == nil:
		return ErrNoBase
	case p.HasSuspectBase():
		return ErrSuspectBase
	}
	return nil
}

// HasSuspectBase reports whether the plan begins with a base backup that may contain a wrong value,
// according to a marker in the plan's timeline.
func (p *Plan) HasSuspectBase() bool {
	return p != nil && p.FirstStage().Base.Index <= p.Timeline.SuspectUpTo
}

// SuspectBefore reports whether the plan's base backup was already marked as suspect before the
// backup newer was taken.
func (p *Plan) SuspectBefore(newer *Object) bool {
	older := p.FirstStage().Base
	return slices.ContainsFunc(p.Stages(), func(stage *Plan) bool {
		return slices.ContainsFunc(stage.Timeline.suspectIndexes, func(index uint64) bool { return older.Index <= index && index < newer.Index })
	})
}

const (
	// maxBaseInterval is the longest time between two base backups of a store whose data changes.
	maxBaseInterval = 24 * time.Hour
	// These limit how many timelines a restore must replay. A leader takes a base backup once a
	// restore would cross BranchPointsBeforeBase branch points. If clusters never run long enough
	// for that, an automatic restore that has crossed MaxBranchPoints uploads a base backup itself.
	BranchPointsBeforeBase, MaxBranchPoints = 3, 8
)

// BasePolicy contains the settings and the facts that decide whether a new base backup is due.
type BasePolicy struct {
	Key       EncryptionKeyID
	Format    kv.Format
	Retention time.Duration
	// The cost of replaying the log is measured in bytes. Each chunk counts as at least
	// MinChunkCost, because it needs a request. A cost up to MinReplayCost never justifies a new
	// base backup.
	MinChunkCost, MinReplayCost int64
	Now                         time.Time
}

// BaseDue reports whether a cluster needs a new base backup. p is the plan that restores its newest
// data, or nil if there is none.
func (b BasePolicy) BaseDue(meta Metadata, p *Plan) bool {
	if p.CheckReliable() != nil {
		return true
	}
	stages := p.Stages()
	base, cost := stages[0].Base, int64(0)
	if base.Key != b.Key || base.Format < b.Format || len(stages) > BranchPointsBeforeBase {
		return true
	}
	for _, stage := range stages {
		if stage.Parent != nil && !meta.Continues(stage.Timeline.Name, stage.Parent.Timeline) {
			// The parent timeline is a separate branch, and this one should not depend on its
			// objects.
			return true
		}
		for _, o := range stage.Chunks {
			cost += max(o.Size, b.MinChunkCost)
			if o.Key != b.Key {
				return true
			}
		}
	}
	interval := maxBaseInterval
	if b.Retention > 0 {
		// Retention can delete only the objects before a base backup.
		interval = min(interval, b.Retention/2)
	}
	// Replaying a byte of log takes at least twice as long as loading a byte of a base backup.
	return cost > max(b.MinReplayCost, base.Size/2) || (p.LastObject().Revision > base.Revision && b.isStale(base, interval))
}

// isStale reports whether a base backup is older than interval.
//
// A backup that was stored far in the future would otherwise stay the newest until that date, and
// nothing after it could be pruned. The bucket's clock may be ahead for good, so the timestamp of
// the backup's log entry decides then.
func (b BasePolicy) isStale(base *Object, interval time.Duration) bool {
	age := b.Now.Sub(base.Modified)
	if age < -interval {
		age = b.Now.Sub(base.At.Time()).Abs()
	}
	return age > interval
}
