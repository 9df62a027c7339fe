package index

import (
	"math/rand/v2"

	"github.com/replkv/replkv/store/internal/row"
)

// gap is a span in which no key exists. A walk jumps over it, instead of visiting the rows of
// deleted keys and Pebble's tombstones one by one.
type gap struct {
	row.Span
	since uint64 // no key in the span has changed after this revision, apart from history that has been removed
	// low and high estimate how many steps the gap saves near each of its ends. If new keys divide a
	// gap, the pieces between two of them get neither, because they are usually empty.
	low, high int
}

func (g *gap) weight() int { return g.low + g.high }

// size returns how much memory g takes up in a gapNode.
func (g *gap) size() int { return 96 + len(g.Lower) + len(g.Upper) }

// shared returns the length of the prefix that g's bounds share. Wide gaps have a short one.
func (g *gap) shared() (n int) {
	for n < min(len(g.Lower), len(g.Upper)) && g.Lower[n] == g.Upper[n] {
		n++
	}
	return n
}

// gaps are the gaps that walks have found. They are a cache: they exist only in memory, differ between
// members, and never change the result of a read.
type gaps struct {
	tree         *gapNode // without overlaps
	bytes, limit int
	weightless   int      // bytes of the gaps that have no weight
	rng          rand.PCG // for the priorities in the tree
}

// gapBytes returns the most memory that the gaps may take from a cache. They take only what they use; see
// shareMemoryLocked. A gap saves far more work than a cached key of the same size.
func gapBytes(cache int) int { return cache / 4 }

// shareMemoryLocked gives the cache of keys and values what the filters and the gaps leave.
func (x *Index) shareMemoryLocked() {
	c := &x.mu.census
	x.mu.limit = (x.sizes.memory - c.filter.size() - c.next.size() - x.mu.gaps.bytes) / 2
}

// first returns the first gap that overlaps s, or the last one if reverse is true.
func (l *gaps) first(s row.Span, reverse bool) (gap, bool) {
	if n := l.tree.overlap(s, reverse); n != nil {
		return n.gap, true
	}
	return gap{}, false
}

// add adds a gap, and merges it with those that it overlaps.
func (l *gaps) add(g gap) {
	known := 0
	for o := l.tree.overlap(g.Span, false); o != nil; o = l.tree.overlap(g.Span, false) {
		g.Lower, g.Upper, g.since = min(g.Lower, o.Lower), max(g.Upper, o.Upper), max(g.since, o.since)
		known += o.weight()
		l.remove(o)
	}
	weight := max(known, g.weight())
	g.low, g.high = weight/2, weight-weight/2
	l.insert(g)
}

// divide takes a key that has been created out of its gap, if it is in one.
func (l *gaps) divide(key string) {
	g := l.tree.around(key)
	if g == nil {
		return
	}
	next := row.AllKeys.Lower + key + "\x00"
	l.remove(g)
	l.insert(gap{Span: row.Span{Lower: g.Lower, Upper: next[:len(next)-1]}, since: g.since, low: g.low})
	l.insert(gap{Span: row.Span{Lower: next, Upper: g.Upper}, since: g.since, high: g.high})
}

// insert adds a gap that overlaps no other, and drops the least useful ones until the rest fit. These may
// include the new one. So if more gaps are in use than fit, most of those that fit stay.
//
// Each key that is created in a gap can leave a piece without weight. These pieces get only a small part of
// the limit, because they would otherwise take all of it from the cache.
func (l *gaps) insert(g gap) {
	if g.Empty() {
		return
	}
	l.tree = l.tree.with(&gapNode{gap: g, priority: uint32(l.rng.Uint64()), common: int32(g.shared())})
	l.count(&g, g.size())
	for l.bytes > l.limit || l.weightless > max(l.limit/64, 4<<10) {
		l.remove(l.tree.least)
	}
}

func (l *gaps) remove(n *gapNode) {
	l.tree = l.tree.without(n)
	l.count(&n.gap, -n.size())
}

func (l *gaps) count(g *gap, bytes int) {
	if l.bytes += bytes; g.weight() == 0 {
		l.weightless += bytes
	}
}

// births is a link in a list of the keys that have been created, with one link for each batch. The index keeps
// only the last link, which is still empty. A walk keeps the link at which it began, so that it can
// take the keys that it has not seen out of the gaps that it finds.
type births struct {
	keys   []string
	before int // number of keys in all earlier links
	next   *births
}
