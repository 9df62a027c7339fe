package timeline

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

// contents is what a listing has shown of one timeline.
type contents struct {
	name          string
	bases, chunks []*object          // ordered by index, like their names
	checksums     map[string]*object // the bases that have been verified, whether they still exist or not, by name
	unusable      map[string]bool    // by name
	taken         map[uint64]bool    // the seals of objects that belong to another timeline; see claim.Took
	bytes         int64
	doubt         uint64   // the index up to which bases may be wrong
	doubts        []uint64 // of all marks
	sized         bool     // the bucket is known to list sizes

	// These are from its claim.
	origin origin
	first  kv.Revision
	// parent is the way to its joint, or nil if there is none. A catalog sets it.
	parent *plan
}

// add records a listed object. It ignores names that it does not know.
func (c *contents) add(listed archive.Object) error {
	if stem, ok := strings.CutSuffix(listed.Name, doubtSuffix); ok {
		index, _ := strconv.ParseUint(path.Base(stem), 10, 64)
		c.doubt, c.doubts = max(c.doubt, index), append(c.doubts, index)
		return nil
	}
	name, isChecksum := strings.CutSuffix(listed.Name, checksumSuffix)
	listed.Name = name
	o := parseObject(listed)
	switch {
	case o == nil || c.taken[o.seal]:
		return nil
	case isChecksum:
		c.checksums[name], c.sized = o, c.sized || o.size > 0
	case o.kind == base:
		c.bases = append(c.bases, o)
	default:
		c.chunks = append(c.chunks, o)
	}
	c.bytes += listed.Size
	return nil
}

// sort must follow the listing, because some servers do not list in the order of names.
func (c *contents) sort() {
	for _, list := range [][]*object{c.bases, c.chunks} {
		slices.SortFunc(list, func(a, b *object) int { return cmp.Compare(a.name, b.name) })
	}
}

// dropEmpty marks the objects that have lost their content as unusable, provided that the bucket lists sizes at all.
func (c *contents) dropEmpty() {
	for _, o := range slices.Concat(c.bases, c.chunks) {
		if c.sized && o.size == 0 {
			c.unusable[o.name] = true
		}
	}
}

func last[T any](list []*T) *T {
	if len(list) == 0 {
		return nil
	}
	return list[len(list)-1]
}

func (c *contents) usableBases() []*object {
	return slices.DeleteFunc(slices.Clone(c.bases), func(o *object) bool { return c.checksums[o.name] == nil || c.unusable[o.name] })
}

// baseUpTo returns the newest usable base with at most this index, or nil.
func (c *contents) baseUpTo(index uint64) *object {
	return last(slices.DeleteFunc(c.usableBases(), func(o *object) bool { return o.index > index }))
}

// starts returns the objects with which a restore can begin in this timeline, oldest first.
func (c *contents) starts() []*object {
	if c.parent == nil {
		return c.usableBases()
	}
	j := &object{timeline: c.name, kind: inherited, name: "the origin of " + c.name, first: c.origin.Joint.Index, index: c.origin.Joint.Index,
		seal: c.origin.Joint.Seal, revision: c.origin.Revision, at: nanos(c.origin.Time)}
	return append([]*object{j}, c.usableBases()...)
}

// furthest returns the object with the newest entry that has ever been restorable, or nil.
func (c *contents) furthest() *object {
	furthest := last(c.chunks)
	for _, o := range c.checksums {
		if furthest == nil || o.index > furthest.index {
			furthest = o
		}
	}
	return furthest
}

// stretch is a part of a timeline without gaps. It begins with its first base, or with the joint.
type stretch struct {
	bases  []*object
	chunks []*object   // each ends later than the one before, and leaves out no entry
	first  kv.Revision // of the timeline; 0 if it is not known
}

func (s *stretch) end() *object { return cmp.Or(last(s.chunks), last(s.bases)) }

func (s *stretch) span() archive.Span {
	from := s.bases[0].point()
	if s.bases[0].kind == inherited && len(s.chunks) > 0 { // the revisions between the origin and the first one have never existed
		o := s.chunks[0]
		from = archive.Point{Revision: min(cmp.Or(s.first, o.revision), o.revision), Time: o.earliest.time()}
	}
	return archive.Span{From: from, To: s.end().point()}
}

// stretches returns what can be restored, oldest first.
func (c *contents) stretches() (out []*stretch) {
	chunks := slices.DeleteFunc(slices.Clone(c.chunks), func(o *object) bool { return c.unusable[o.name] })
	slices.SortStableFunc(chunks, func(a, b *object) int { return cmp.Compare(a.first, b.first) })
	for _, b := range c.starts() {
		if s := last(out); s != nil && b.index <= s.end().index {
			s.bases = append(s.bases, b)
			continue
		}
		s := &stretch{bases: []*object{b}, first: c.first}
		for {
			var next *object
			for end := s.end().index; len(chunks) > 0 && chunks[0].first <= end+1; chunks = chunks[1:] {
				if o := chunks[0]; o.index > end && (next == nil || o.index > next.index) {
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
	if len(out) > 0 && c.furthest() != nil && out[0].end().kind == inherited { // it has nothing of this timeline
		return out[1:]
	}
	return out
}

// revision returns that of the furthest object, or 0.
func (c *contents) revision() kv.Revision { return c.furthest().point().Revision }

// missing describes the objects that the listing shows to be missing at the end, or returns "" if there are none.
// A gap in the middle is no sign of that, because it also arises when the log outruns the archive.
func (c *contents) missing(stretches []*stretch) string {
	furthest, newest := c.furthest(), last(stretches)
	switch {
	case furthest == nil || newest != nil && newest.end().index >= furthest.index:
		return ""
	case furthest.kind == base:
		return furthest.name + " is missing"
	case newest == nil && c.origin.joins() && c.parent == nil && len(c.checksums) == 0:
		return fmt.Sprintf("the timeline %s lacks %v, from which %s goes on", c.origin.Timeline, c.origin.Point, c.name)
	case newest == nil && c.parent != nil && len(c.checksums) == 0:
		return fmt.Sprintf("the object before %s is missing or unusable", last(c.chunks).name)
	case newest == nil:
		return fmt.Sprintf("the base before %s is missing", c.chunks[0].name)
	}
	end := newest.end()
	next := c.chunks[slices.IndexFunc(c.chunks, func(o *object) bool { return o.index > end.index })]
	if c.unusable[next.name] && next.size == 0 {
		return next.name + " is empty"
	}
	return fmt.Sprintf("the object after %s is missing, which had the log entries %d to %d", end.name, end.index+1, next.first-1)
}

// jumpTolerance is how far the clocks of two leaders may differ without a report.
const jumpTolerance = time.Second

func (c *contents) clockJumps() (jumps []archive.ClockJump) {
	var before *object
	for _, s := range c.stretches() {
		if first := s.bases[0]; before != nil && time.Duration(before.at-first.at) > jumpTolerance {
			jumps = append(jumps, archive.ClockJump{Before: first.revision, Back: time.Duration(before.at - first.at)})
		}
		for _, o := range s.chunks {
			if o.back > jumpTolerance {
				jumps = append(jumps, archive.ClockJump{Before: o.revision, Back: o.back})
			}
		}
		before = s.end()
	}
	return jumps
}
