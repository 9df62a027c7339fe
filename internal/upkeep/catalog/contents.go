package catalog

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/kv"
)

// Contents is what a listing has shown of one timeline.
type Contents struct {
	Name          string
	Bases, Chunks []*Object          // ordered by index, like their names
	Checksums     map[string]*Object // the bases that have been verified, whether they still exist or not, by name
	Unusable      map[string]bool    // by name
	taken         map[uint64]bool    // the seals of objects that belong to another timeline; see claim.Took
	Bytes         int64
	Doubt         uint64   // the index up to which bases may be wrong
	doubts        []uint64 // of all marks
	sized         bool     // the bucket is known to list sizes

	// These are from its claim.
	Origin Origin
	first  kv.Revision
	// Parent is the way to its joint, or nil if there is none. A catalog sets it.
	Parent *Plan
}

// Add records a listed object. It ignores names that it does not know.
func (c *Contents) Add(listed archive.Object) error {
	if stem, ok := strings.CutSuffix(listed.Name, DoubtSuffix); ok {
		index, _ := strconv.ParseUint(path.Base(stem), 10, 64)
		c.Doubt, c.doubts = max(c.Doubt, index), append(c.doubts, index)
		return nil
	}
	name, isChecksum := strings.CutSuffix(listed.Name, ChecksumSuffix)
	listed.Name = name
	o := ParseObject(listed)
	switch {
	case o == nil || c.taken[o.Seal]:
		return nil
	case isChecksum:
		c.Checksums[name], c.sized = o, c.sized || o.Size > 0
	case o.Kind == Base:
		c.Bases = append(c.Bases, o)
	default:
		c.Chunks = append(c.Chunks, o)
	}
	c.Bytes += listed.Size
	return nil
}

// Sort must follow the listing, because some servers do not list in the order of names.
func (c *Contents) Sort() {
	for _, list := range [][]*Object{c.Bases, c.Chunks} {
		slices.SortFunc(list, func(a, b *Object) int { return cmp.Compare(a.Name, b.Name) })
	}
}

// DropEmpty marks the objects that have lost their content as unusable, provided that the bucket lists sizes at all.
func (c *Contents) DropEmpty() {
	for _, o := range slices.Concat(c.Bases, c.Chunks) {
		if c.sized && o.Size == 0 {
			c.Unusable[o.Name] = true
		}
	}
}

func Last[T any](list []*T) *T {
	if len(list) == 0 {
		return nil
	}
	return list[len(list)-1]
}

func (c *Contents) UsableBases() []*Object {
	return slices.DeleteFunc(slices.Clone(c.Bases), func(o *Object) bool { return c.Checksums[o.Name] == nil || c.Unusable[o.Name] })
}

// BaseUpTo returns the newest usable base with at most this index, or nil.
func (c *Contents) BaseUpTo(index uint64) *Object {
	return Last(slices.DeleteFunc(c.UsableBases(), func(o *Object) bool { return o.Index > index }))
}

// starts returns the objects with which a restore can begin in this timeline, oldest first.
func (c *Contents) starts() []*Object {
	if c.Parent == nil {
		return c.UsableBases()
	}
	j := &Object{Timeline: c.Name, Kind: Inherited, Name: "the origin of " + c.Name, First: c.Origin.Joint.Index, Index: c.Origin.Joint.Index,
		Seal: c.Origin.Joint.Seal, Revision: c.Origin.Revision, At: Nanos(c.Origin.Time)}
	return append([]*Object{j}, c.UsableBases()...)
}

// Furthest returns the object with the newest entry that has ever been restorable, or nil.
func (c *Contents) Furthest() *Object {
	furthest := Last(c.Chunks)
	for _, o := range c.Checksums {
		if furthest == nil || o.Index > furthest.Index {
			furthest = o
		}
	}
	return furthest
}

// Stretch is a part of a timeline without gaps. It begins with its first base, or with the joint.
type Stretch struct {
	bases  []*Object
	chunks []*Object   // each ends later than the one before, and leaves out no entry
	first  kv.Revision // of the timeline; 0 if it is not known
}

func (s *Stretch) End() *Object { return cmp.Or(Last(s.chunks), Last(s.bases)) }

func (s *Stretch) Span() archive.Span {
	from := s.bases[0].Point()
	if s.bases[0].Kind == Inherited && len(s.chunks) > 0 { // the revisions between the origin and the first one have never existed
		o := s.chunks[0]
		from = archive.Point{Revision: min(cmp.Or(s.first, o.Revision), o.Revision), Time: o.Earliest.Time()}
	}
	return archive.Span{From: from, To: s.End().Point()}
}

// Stretches returns what can be restored, oldest first.
func (c *Contents) Stretches() (out []*Stretch) {
	chunks := slices.DeleteFunc(slices.Clone(c.Chunks), func(o *Object) bool { return c.Unusable[o.Name] })
	slices.SortStableFunc(chunks, func(a, b *Object) int { return cmp.Compare(a.First, b.First) })
	for _, b := range c.starts() {
		if s := Last(out); s != nil && b.Index <= s.End().Index {
			s.bases = append(s.bases, b)
			continue
		}
		s := &Stretch{bases: []*Object{b}, first: c.first}
		for {
			var next *Object
			for end := s.End().Index; len(chunks) > 0 && chunks[0].First <= end+1; chunks = chunks[1:] {
				if o := chunks[0]; o.Index > end && (next == nil || o.Index > next.Index) {
					next = o
				}
			}
			if next == nil {
				break
			}
			s.chunks = append(s.chunks, next)
		}
		out = append(out, s)
	}
	if len(out) > 0 && c.Furthest() != nil && out[0].End().Kind == Inherited { // it has nothing of this timeline
		return out[1:]
	}
	return out
}

// revision returns that of the furthest object, or 0.
func (c *Contents) revision() kv.Revision { return c.Furthest().Point().Revision }

// Missing describes the objects that the listing shows to be missing at the end, or returns "" if there are none.
// A gap in the middle is no sign of that, because it also arises when the log outruns the archive.
func (c *Contents) Missing(stretches []*Stretch) string {
	furthest, newest := c.Furthest(), Last(stretches)
	switch {
	case furthest == nil || newest != nil && newest.End().Index >= furthest.Index:
		return ""
	case furthest.Kind == Base:
		return furthest.Name + " is missing"
	case newest == nil && c.Origin.Joins() && c.Parent == nil && len(c.Checksums) == 0:
		return fmt.Sprintf("the timeline %s lacks %v, from which %s goes on", c.Origin.Timeline, c.Origin.Point, c.Name)
	case newest == nil && c.Parent != nil && len(c.Checksums) == 0:
		return fmt.Sprintf("the object before %s is missing or unusable", Last(c.Chunks).Name)
	case newest == nil:
		return fmt.Sprintf("the base before %s is missing", c.Chunks[0].Name)
	}
	end := newest.End()
	next := c.Chunks[slices.IndexFunc(c.Chunks, func(o *Object) bool { return o.Index > end.Index })]
	if c.Unusable[next.Name] && next.Size == 0 {
		return next.Name + " is empty"
	}
	return fmt.Sprintf("the object after %s is missing, which had the log entries %d to %d", end.Name, end.Index+1, next.First-1)
}

// jumpTolerance is how far the clocks of two leaders may differ without a report.
const jumpTolerance = time.Second

func (c *Contents) ClockJumps() (jumps []archive.ClockJump) {
	var before *Object
	for _, s := range c.Stretches() {
		if first := s.bases[0]; before != nil && time.Duration(before.At-first.At) > jumpTolerance {
			jumps = append(jumps, archive.ClockJump{Before: first.Revision, Back: time.Duration(before.At - first.At)})
		}
		for _, o := range s.chunks {
			if o.Back > jumpTolerance {
				jumps = append(jumps, archive.ClockJump{Before: o.Revision, Back: o.Back})
			}
		}
		before = s.End()
	}
	return jumps
}

// Objects returns those of a timeline that a restore may use.
func (c *Contents) Objects() []*Object { return slices.Concat(c.UsableBases(), c.Chunks) }
