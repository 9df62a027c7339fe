package timeline

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/kv"
)

// plan is the way to a point. The replay ends with the entry at index, or as soon as the state has
// reached revision, unless that is 0.
type plan struct {
	timeline *contents
	base     *object
	parent   *plan // the way to base, if that is the joint
	chunks   []*object
	index    uint64
	revision kv.Revision
}

// legs returns the parts of a plan, one for each timeline, oldest first.
func (p *plan) legs() (legs []*plan) {
	for ; p != nil; p = p.parent {
		legs = append(legs, p)
	}
	slices.Reverse(legs)
	return legs
}

// root returns the leg that begins with a base.
func (p *plan) root() *plan { return p.legs()[0] }

// end returns the object in which the plan ends.
func (p *plan) end() *object { return cmp.Or(last(p.chunks), p.base) }

// extend adds a chunk that continues a plan for the newest point, unless the plan has its entries already.
func (p *plan) extend(o *object) {
	if o.index > p.index {
		p.chunks, p.index = append(p.chunks, o), o.index
	}
}

// objects returns all that a restore reads, in that order.
func (p *plan) objects() []*object {
	objects := []*object{p.root().base}
	for _, leg := range p.legs() {
		objects = append(objects, leg.chunks...)
	}
	return objects
}

// upTo plans to replay as little as possible, until done accepts an object's end. usable must accept the
// first base.
func (s *stretch) upTo(t *contents, usable, done func(*object) bool) *plan {
	p := &plan{timeline: t}
	for _, b := range s.bases {
		if usable(b) {
			p.base, p.index = b, b.index
		}
	}
	if p.base.kind == inherited {
		p.parent = t.parent
	}
	for _, o := range s.chunks {
		if p.index == p.base.index && done(p.base) {
			break
		}
		if o.index > p.index {
			if p.chunks, p.index = append(p.chunks, o), o.index; done(o) {
				break
			}
		}
	}
	return p
}

func (s *stretch) toIndex(t *contents, index, latestBase uint64) *plan {
	p := s.upTo(t, func(b *object) bool { return b.index <= latestBase }, func(o *object) bool { return o.index >= index })
	p.index = index
	return p
}

// planNewest returns nil if the end of the timeline cannot be reached.
func planNewest(t *contents) *plan {
	if s := last(t.stretches()); s != nil && (t.furthest() == nil || s.end().index >= t.furthest().index) {
		return s.toIndex(t, s.end().index, anyIndex)
	}
	return nil
}

// planOrigin returns the way to the joint of a timeline that comes from t, or nil.
func planOrigin(t *contents, o origin) *plan {
	for _, s := range t.stretches() {
		if s.bases[0].index <= o.Joint.latestBase() && o.Joint.Index <= s.end().index {
			p := s.toIndex(t, o.Joint.Index, o.Joint.latestBase())
			if o.Joint.Cut {
				p.revision = o.Revision
			}
			return p
		}
	}
	return nil
}

func planRevision(t *contents, rev kv.Revision) *plan {
	for _, s := range t.stretches() {
		if s.span().From.Revision <= rev && rev <= s.end().revision {
			p := s.upTo(t, func(b *object) bool { return b.revision <= rev }, func(o *object) bool { return o.revision >= rev })
			p.revision = rev
			return p
		}
	}
	return nil
}

// entryReader calls fn with each entry of a chunk.
type entryReader func(o *object, fn func(*raft.Log)) error

// planTime plans to restore the entry whose time is closest to at, but not later. Unlike the first or the last
// entry with a suitable time, that is also the right one if some leader's clock was far off.
func planTime(t *contents, at unixNanos, entries entryReader) (*plan, error) {
	var best struct {
		in    *stretch
		index uint64
		at    unixNanos
	}
	for _, s := range t.stretches() {
		first := s.bases[0].index
		if s.bases[0].kind == inherited {
			first += 2 // the founding has no time of its own
		}
		consider := func(index uint64, time unixNanos) {
			if time <= at && index >= first && (time > best.at || time == best.at && index > best.index) {
				best.in, best.index, best.at = s, index, time
			}
		}
		for _, o := range slices.Concat(s.bases, s.chunks) {
			consider(o.index, o.at)
		}
		for _, o := range s.chunks {
			if o.earliest > at || o.latest < best.at || o.latest == o.at && o.at <= at {
				continue
			}
			if err := entries(o, func(l *raft.Log) { consider(l.Index, timeOf(l)) }); err != nil {
				return nil, err
			}
		}
	}
	if best.in == nil || best.index == best.in.end().index && best.at < at { // nothing is known about the time after the end
		return nil, nil
	}
	return best.in.toIndex(t, best.index, best.index), nil
}

func wantsNewest(src archive.Source) bool { return src.Revision == 0 && src.Time.IsZero() }

// planFor returns nil if no timeline of the lineage has the point.
func planFor(lineage []ancestor, src archive.Source, entries entryReader) (p *plan, err error) {
	for i, t := range lineage {
		switch {
		case src.Revision != 0:
			if i == 0 || src.Revision <= t.limit.Revision {
				p = planRevision(t.contents, src.Revision)
			}
		case !src.Time.IsZero():
			if i == 0 || !src.Time.After(t.limit.Time) {
				p, err = planTime(t.contents, nanos(src.Time), entries)
			}
		default:
			return planNewest(t.contents), nil
		}
		if p != nil || err != nil {
			break
		}
	}
	return p, err
}

// spansOf returns what a lineage can restore, oldest first.
func spansOf(lineage []ancestor) (spans []archive.Span) {
	for i, t := range slices.Backward(lineage) {
		for _, s := range t.stretches() {
			span := s.span()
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

// noPoint explains why planFor has found nothing. damage is the first object that was found to be unusable, or nil.
func noPoint(lineage []ancestor, src archive.Source, damage *unusableError) error {
	before := func(p archive.Point) bool {
		return wantsNewest(src) || p.Revision < src.Revision || p.Time.Before(src.Time)
	}
	spans, tip := spansOf(lineage), lineage[0]
	next := slices.IndexFunc(spans, func(s archive.Span) bool { return !before(s.From) })
	var why error
	switch missing := tip.missing(tip.stretches()); {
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
func gapAfter(lineage []ancestor, p archive.Point) string {
	for i, t := range lineage {
		if i > 0 && p.Revision == t.limit.Revision {
			return ", where the cluster that was restored begins"
		}
		for _, s := range t.stretches() {
			if s.end().point() == p {
				return ", because the object after " + s.end().name + " is missing or was never written"
			}
		}
	}
	return ""
}
