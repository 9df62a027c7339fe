package timeline

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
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
	unusable      map[*object]bool
	taken         map[uint64]bool // the seals of objects that belong to another timeline; see claim.Took
	bytes         int64
}

// add records a listed object. It ignores names that it does not know.
func (c *contents) add(listed archive.Object) error {
	name, isChecksum := strings.CutSuffix(listed.Name, checksumSuffix)
	listed.Name = name
	o := parseObject(listed)
	switch {
	case o == nil || c.taken[o.seal]:
		return nil
	case isChecksum:
		c.checksums[name] = o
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
	if !slices.ContainsFunc(slices.Collect(maps.Values(c.checksums)), func(o *object) bool { return o.size > 0 }) {
		return
	}
	for _, o := range slices.Concat(c.bases, c.chunks) {
		if o.size == 0 {
			c.unusable[o] = true
		}
	}
}

// readTip lists all bases of a timeline, and the chunks that follow the newest one and end at from or later.
func (all claims) readTip(ctx context.Context, b *bucket, timeline string, from uint64) (*contents, error) {
	c := all.contents(timeline)
	if err := b.list(ctx, timeline+basesDir, "", c.add); err != nil {
		return nil, err
	}
	c.sort()
	c.dropEmpty()
	defer c.sort()
	defer c.dropEmpty()
	if newest := last(c.usableBases()); newest != nil {
		from = max(from, newest.index+1)
	}
	return c, b.list(ctx, timeline+chunksDir, chunksFrom(timeline, from), c.add)
}

func last[T any](list []*T) *T {
	if len(list) == 0 {
		return nil
	}
	return list[len(list)-1]
}

func (c *contents) usableBases() []*object {
	return slices.DeleteFunc(slices.Clone(c.bases), func(o *object) bool { return c.checksums[o.name] == nil || c.unusable[o] })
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

// stretch is a part of a timeline without gaps. It begins with its first base.
type stretch struct {
	bases  []*object
	chunks []*object // each ends later than the one before, and leaves out no entry
}

func (s *stretch) end() *object { return cmp.Or(last(s.chunks), last(s.bases)) }

func (s *stretch) span() archive.Span {
	return archive.Span{From: s.bases[0].point(), To: s.end().point()}
}

// stretches returns what can be restored, oldest first.
func (c *contents) stretches() (out []*stretch) {
	chunks := slices.DeleteFunc(slices.Clone(c.chunks), func(o *object) bool { return c.unusable[o] })
	slices.SortStableFunc(chunks, func(a, b *object) int { return cmp.Compare(a.first, b.first) })
	for _, b := range c.usableBases() {
		if s := last(out); s != nil && b.index <= s.end().index {
			s.bases = append(s.bases, b)
			continue
		}
		s := &stretch{bases: []*object{b}}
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
	case newest == nil:
		return fmt.Sprintf("the base before %s is missing", c.chunks[0].name)
	}
	end := newest.end()
	next := c.chunks[slices.IndexFunc(c.chunks, func(o *object) bool { return o.index > end.index })]
	if c.unusable[next] && next.size == 0 {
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
