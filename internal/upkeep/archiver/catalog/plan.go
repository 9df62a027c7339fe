package catalog

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/kv"
)

// AnyIndex is passed as the highest allowed log index of a base backup if any backup will do.
const AnyIndex = math.MaxUint64

// Plan says how to restore one point of a timeline: load Base, and replay Chunks. The replay ends
// with the entry at Index. If Revision is not 0, it ends as soon as the state has reached that
// revision.
type Plan struct {
	Timeline *TimelineObjects
	Base     *Object
	Parent   *Plan // if Base is a VirtualBase, the plan that builds its state from the parent timeline
	Chunks   []*Object
	Index    uint64
	Revision kv.Revision
}

// Stages splits a plan into one part for each timeline that it reads, oldest first.
func (p *Plan) Stages() (stages []*Plan) {
	for ; p != nil; p = p.Parent {
		stages = append(stages, p)
	}
	slices.Reverse(stages)
	return stages
}

// FirstStage returns the part of the plan in the oldest timeline, which begins with a real base
// backup.
func (p *Plan) FirstStage() *Plan { return p.Stages()[0] }

// LastObject returns the plan's last chunk, or its base backup if it has no chunks.
func (p *Plan) LastObject() *Object { return cmp.Or(Last(p.Chunks), p.Base) }

// Extend appends a newly uploaded chunk to a plan for the newest data, unless the plan already
// covers its entries.
func (p *Plan) Extend(o *Object) {
	if o.Index > p.Index {
		p.Chunks, p.Index = append(p.Chunks, o), o.Index
	}
}

// Objects returns the base backup and the chunks that a restore reads, in that order.
func (p *Plan) Objects() []*Object {
	objects := []*Object{p.FirstStage().Base}
	for _, stage := range p.Stages() {
		objects = append(objects, stage.Chunks...)
	}
	return objects
}

// planUntil returns the plan with the shortest replay. It begins with the newest base backup that
// usable accepts, and ends with the first object that done accepts. usable must accept the range's
// first base backup.
func (s *RestorableRange) planUntil(t *TimelineObjects, usable, done func(*Object) bool) *Plan {
	p := &Plan{Timeline: t}
	for _, b := range s.bases {
		if usable(b) {
			p.Base, p.Index = b, b.Index
		}
	}
	if p.Base.Kind == VirtualBase {
		p.Parent = t.ParentPlan
	}
	for _, o := range s.chunks {
		if p.Index == p.Base.Index && done(p.Base) {
			break
		}
		if o.Index > p.Index {
			p.Chunks, p.Index = append(p.Chunks, o), o.Index
			if done(o) {
				break
			}
		}
	}
	return p
}

// planToIndex returns the plan that ends at the log index, and begins with a base backup whose
// index is at most latestBase.
func (s *RestorableRange) planToIndex(t *TimelineObjects, index, latestBase uint64) *Plan {
	p := s.planUntil(t, func(b *Object) bool { return b.Index <= latestBase }, func(o *Object) bool { return o.Index >= index })
	p.Index = index
	return p
}

// PlanNewest returns the plan that restores the newest data of a timeline, or nil if a missing
// object makes that impossible.
func PlanNewest(t *TimelineObjects) *Plan {
	if s := Last(t.RestorableRanges()); s != nil && (t.NewestObject() == nil || s.LastObject().Index >= t.NewestObject().Index) {
		return s.planToIndex(t, s.LastObject().Index, AnyIndex)
	}
	return nil
}

// planBranchPoint returns the plan that restores t up to the point at which a child with the origin
// o branches off, or nil.
func planBranchPoint(t *TimelineObjects, o Origin) *Plan {
	for _, s := range t.RestorableRanges() {
		if s.bases[0].Index <= o.BranchPoint.MaxBaseIndex() && o.BranchPoint.Index <= s.LastObject().Index {
			p := s.planToIndex(t, o.BranchPoint.Index, o.BranchPoint.MaxBaseIndex())
			if o.BranchPoint.PartlyApplied {
				p.Revision = o.Revision
			}
			return p
		}
	}
	return nil
}

// planRevision returns the plan that restores t up to the revision rev, or nil if t does not have
// that revision.
func planRevision(t *TimelineObjects, rev kv.Revision) *Plan {
	for _, s := range t.RestorableRanges() {
		if s.Span().From.Revision <= rev && rev <= s.LastObject().Revision {
			p := s.planUntil(t, func(b *Object) bool { return b.Revision <= rev }, func(o *Object) bool { return o.Revision >= rev })
			p.Revision = rev
			return p
		}
	}
	return nil
}

// EntryReader calls fn with each entry of a chunk.
type EntryReader func(o *Object, fn func(*raft.Log)) error

// PlanTime plans to restore up to the entry whose timestamp is closest to at, but not later.
// It compares all candidates, because a leader's wrong clock can put timestamps out of order.
func PlanTime(t *TimelineObjects, at UnixNanos, entries EntryReader) (*Plan, error) {
	var best struct {
		in    *RestorableRange
		index uint64
		at    UnixNanos
	}
	for _, s := range t.RestorableRanges() {
		first := s.bases[0].Index
		if s.bases[0].Kind == VirtualBase {
			first += 2 // skip the branch point, and the bootstrap entry after it, which has no timestamp of its own
		}
		consider := func(index uint64, time UnixNanos) {
			if time <= at && index >= first && (time > best.at || (time == best.at && index > best.index)) {
				best.in = s
				best.index = index
				best.at = time
			}
		}
		for _, o := range slices.Concat(s.bases, s.chunks) {
			consider(o.Index, o.At)
		}
		for _, o := range s.chunks {
			if o.Earliest > at || o.Latest < best.at || (o.Latest == o.At && o.At <= at) {
				continue
			}
			if err := entries(o, func(l *raft.Log) { consider(l.Index, TimeOf(l)) }); err != nil {
				return nil, err
			}
		}
	}
	if best.in == nil || (best.index == best.in.LastObject().Index && best.at < at) { // nothing is known about the time after the range's end
		return nil, nil
	}
	return best.in.planToIndex(t, best.index, best.index), nil
}

// WantsNewest reports whether src asks for the newest data, and not for a revision or a time.
func WantsNewest(src archive.Source) bool { return src.Revision == 0 && src.Time.IsZero() }

// PlanFor returns the plan for the revision or time that src asks for. ancestors is the result of
// Catalog.WithAncestors. The plan is nil if none of those timelines has that point.
func PlanFor(ancestors []Ancestor, src archive.Source, entries EntryReader) (p *Plan, err error) {
	for i, t := range ancestors {
		switch {
		case src.Revision != 0:
			if i == 0 || src.Revision <= t.sharedUpTo.Revision {
				p = planRevision(t.TimelineObjects, src.Revision)
			}
		case !src.Time.IsZero():
			if i == 0 || !src.Time.After(t.sharedUpTo.Time) {
				p, err = PlanTime(t.TimelineObjects, Nanos(src.Time), entries)
			} else if child := ancestors[i-1]; t.newestRevision() <= t.sharedUpTo.Revision && child.beginsAfter(src.Time) {
				p = child.ParentPlan // no data changed between the parent's end and the child's first entry
			}
		default:
			return PlanNewest(t.TimelineObjects), nil
		}
		if p != nil || err != nil {
			break
		}
	}
	return p, err
}

// beginsAfter reports whether the timestamp of the timeline's first entry after its branch point is
// known, and is later than at.
func (c *TimelineObjects) beginsAfter(at time.Time) bool {
	s := c.RestorableRanges()
	return len(s) > 0 && s[0].bases[0].Kind == VirtualBase && at.Before(s[0].Span().From.Time)
}

// restorableSpans returns the spans of revisions and times that can be restored from a timeline and
// its ancestors, oldest first.
func restorableSpans(ancestors []Ancestor) (spans []archive.Span) {
	for i, t := range slices.Backward(ancestors) {
		for _, s := range t.RestorableRanges() {
			span := s.Span()
			if i > 0 && span.To.Revision > t.sharedUpTo.Revision {
				span.To = t.sharedUpTo
			}
			if span.From.Revision <= span.To.Revision {
				spans = append(spans, span)
			}
		}
	}
	return spans
}

// ExplainNoPlan returns the error that tells the user why PlanFor has found no plan. damage is the
// error of the first object that turned out to be unusable, or nil.
func ExplainNoPlan(ancestors []Ancestor, src archive.Source, damage error) error {
	before := func(p archive.Point) bool {
		return WantsNewest(src) || p.Revision < src.Revision || p.Time.Before(src.Time)
	}
	spans, tip := restorableSpans(ancestors), ancestors[0]
	next := slices.IndexFunc(spans, func(s archive.Span) bool { return !before(s.From) })
	var why error
	switch missing := tip.DescribeMissing(tip.RestorableRanges()); {
	case damage != nil:
		why = damage
	case next == 0:
		why = fmt.Errorf("it begins with %v", spans[0].From)
	case next > 0:
		why = fmt.Errorf("it has a gap until %v%s", spans[next].From, explainGap(ancestors, spans[next-1].To))
	case missing != "":
		why = errors.New(missing)
	default:
		why = errors.New("it has nothing that late")
	}
	if len(spans) == 0 {
		return fmt.Errorf("%w: %w; nothing can be restored", archive.ErrNoPoint, why)
	}
	earlier := ""
	if next > 0 {
		earlier = fmt.Sprintf("the nearest earlier point is %v; ", spans[next-1].To)
	}
	return fmt.Errorf("%w: %w; %sthe newest point that can be restored is %v", archive.ErrNoPoint, why, earlier, spans[len(spans)-1].To)
}

// explainGap returns a clause for an error message that says why the points just after p cannot be
// restored.
func explainGap(ancestors []Ancestor, p archive.Point) string {
	for i, t := range ancestors {
		if i > 0 && p.Revision == t.sharedUpTo.Revision {
			return ", where the cluster that was restored begins"
		}
		for _, s := range t.RestorableRanges() {
			if s.LastObject().Point() == p {
				return ", because the object after " + s.LastObject().Name + " is missing or was never written"
			}
		}
	}
	return ""
}
