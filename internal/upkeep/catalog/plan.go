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

// AnyIndex puts no limit on the base that a plan begins with.
const AnyIndex = math.MaxUint64

// Plan is the way to a point. The replay ends with the entry at index, or as soon as the state has
// reached revision, unless that is 0.
type Plan struct {
	Timeline *Contents
	Base     *Object
	Parent   *Plan // the way to base, if that is the joint
	Chunks   []*Object
	Index    uint64
	Revision kv.Revision
}

// Legs returns the parts of a plan, one for each timeline, oldest first.
func (p *Plan) Legs() (legs []*Plan) {
	for ; p != nil; p = p.Parent {
		legs = append(legs, p)
	}
	slices.Reverse(legs)
	return legs
}

// Root returns the leg that begins with a base.
func (p *Plan) Root() *Plan { return p.Legs()[0] }

// End returns the object in which the plan ends.
func (p *Plan) End() *Object { return cmp.Or(Last(p.Chunks), p.Base) }

// Extend adds a chunk that continues a plan for the newest point, unless the plan has its entries already.
func (p *Plan) Extend(o *Object) {
	if o.Index > p.Index {
		p.Chunks, p.Index = append(p.Chunks, o), o.Index
	}
}

// Objects returns all that a restore reads, in that order.
func (p *Plan) Objects() []*Object {
	objects := []*Object{p.Root().Base}
	for _, leg := range p.Legs() {
		objects = append(objects, leg.Chunks...)
	}
	return objects
}

// upTo plans to replay as little as possible, until done accepts an object's end. usable must accept the
// first base.
func (s *Stretch) upTo(t *Contents, usable, done func(*Object) bool) *Plan {
	p := &Plan{Timeline: t}
	for _, b := range s.bases {
		if usable(b) {
			p.Base, p.Index = b, b.Index
		}
	}
	if p.Base.Kind == Inherited {
		p.Parent = t.Parent
	}
	for _, o := range s.chunks {
		if p.Index == p.Base.Index && done(p.Base) {
			break
		}
		if o.Index > p.Index {
			if p.Chunks, p.Index = append(p.Chunks, o), o.Index; done(o) {
				break
			}
		}
	}
	return p
}

func (s *Stretch) toIndex(t *Contents, index, latestBase uint64) *Plan {
	p := s.upTo(t, func(b *Object) bool { return b.Index <= latestBase }, func(o *Object) bool { return o.Index >= index })
	p.Index = index
	return p
}

// PlanNewest returns nil if the end of the timeline cannot be reached.
func PlanNewest(t *Contents) *Plan {
	if s := Last(t.Stretches()); s != nil && (t.Furthest() == nil || s.End().Index >= t.Furthest().Index) {
		return s.toIndex(t, s.End().Index, AnyIndex)
	}
	return nil
}

// planOrigin returns the way to the joint of a timeline that comes from t, or nil.
func planOrigin(t *Contents, o Origin) *Plan {
	for _, s := range t.Stretches() {
		if s.bases[0].Index <= o.Joint.LatestBase() && o.Joint.Index <= s.End().Index {
			p := s.toIndex(t, o.Joint.Index, o.Joint.LatestBase())
			if o.Joint.Cut {
				p.Revision = o.Revision
			}
			return p
		}
	}
	return nil
}

func planRevision(t *Contents, rev kv.Revision) *Plan {
	for _, s := range t.Stretches() {
		if s.Span().From.Revision <= rev && rev <= s.End().Revision {
			p := s.upTo(t, func(b *Object) bool { return b.Revision <= rev }, func(o *Object) bool { return o.Revision >= rev })
			p.Revision = rev
			return p
		}
	}
	return nil
}

// EntryReader calls fn with each entry of a chunk.
type EntryReader func(o *Object, fn func(*raft.Log)) error

// PlanTime plans to restore the entry whose time is closest to at, but not later. Unlike the first or the last
// entry with a suitable time, that is also the right one if some leader's clock was far off.
func PlanTime(t *Contents, at UnixNanos, entries EntryReader) (*Plan, error) {
	var best struct {
		in    *Stretch
		index uint64
		at    UnixNanos
	}
	for _, s := range t.Stretches() {
		first := s.bases[0].Index
		if s.bases[0].Kind == Inherited {
			first += 2 // the founding has no time of its own
		}
		consider := func(index uint64, time UnixNanos) {
			if time <= at && index >= first && (time > best.at || time == best.at && index > best.index) {
				best.in, best.index, best.at = s, index, time
			}
		}
		for _, o := range slices.Concat(s.bases, s.chunks) {
			consider(o.Index, o.At)
		}
		for _, o := range s.chunks {
			if o.Earliest > at || o.Latest < best.at || o.Latest == o.At && o.At <= at {
				continue
			}
			if err := entries(o, func(l *raft.Log) { consider(l.Index, TimeOf(l)) }); err != nil {
				return nil, err
			}
		}
	}
	if best.in == nil || best.index == best.in.End().Index && best.at < at { // nothing is known about the time after the end
		return nil, nil
	}
	return best.in.toIndex(t, best.index, best.index), nil
}

func WantsNewest(src archive.Source) bool { return src.Revision == 0 && src.Time.IsZero() }

// PlanFor returns nil if no timeline of the lineage has the point.
func PlanFor(lineage []Ancestor, src archive.Source, entries EntryReader) (p *Plan, err error) {
	for i, t := range lineage {
		switch {
		case src.Revision != 0:
			if i == 0 || src.Revision <= t.limit.Revision {
				p = planRevision(t.Contents, src.Revision)
			}
		case !src.Time.IsZero():
			if i == 0 || !src.Time.After(t.limit.Time) {
				p, err = PlanTime(t.Contents, Nanos(src.Time), entries)
			} else if child := lineage[i-1]; t.revision() <= t.limit.Revision && child.beginsAfter(src.Time) {
				p = child.Parent // nothing has changed between the two
			}
		default:
			return PlanNewest(t.Contents), nil
		}
		if p != nil || err != nil {
			break
		}
	}
	return p, err
}

// beginsAfter reports whether the first entry after the joint is known, and is later than at.
func (c *Contents) beginsAfter(at time.Time) bool {
	s := c.Stretches()
	return len(s) > 0 && s[0].bases[0].Kind == Inherited && at.Before(s[0].Span().From.Time)
}

// spansOf returns what a lineage can restore, oldest first.
func spansOf(lineage []Ancestor) (spans []archive.Span) {
	for i, t := range slices.Backward(lineage) {
		for _, s := range t.Stretches() {
			span := s.Span()
			if i > 0 && span.To.Revision > t.limit.Revision {
				span.To = t.limit
			}
			if span.From.Revision <= span.To.Revision {
				spans = append(spans, span)
			}
		}
	}
	return spans
}

// NoPoint explains why PlanFor has found nothing. damage is the first object that was found to be unusable, or nil.
func NoPoint(lineage []Ancestor, src archive.Source, damage error) error {
	before := func(p archive.Point) bool {
		return WantsNewest(src) || p.Revision < src.Revision || p.Time.Before(src.Time)
	}
	spans, tip := spansOf(lineage), lineage[0]
	next := slices.IndexFunc(spans, func(s archive.Span) bool { return !before(s.From) })
	var why error
	switch missing := tip.Missing(tip.Stretches()); {
	case damage != nil:
		why = damage
	case next == 0:
		why = fmt.Errorf("it begins with %v", spans[0].From)
	case next > 0:
		why = fmt.Errorf("it has a gap until %v%s", spans[next].From, gapAfter(lineage, spans[next-1].To))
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

// gapAfter explains the gap that begins at p.
func gapAfter(lineage []Ancestor, p archive.Point) string {
	for i, t := range lineage {
		if i > 0 && p.Revision == t.limit.Revision {
			return ", where the cluster that was restored begins"
		}
		for _, s := range t.Stretches() {
			if s.End().Point() == p {
				return ", because the object after " + s.End().Name + " is missing or was never written"
			}
		}
	}
	return ""
}
