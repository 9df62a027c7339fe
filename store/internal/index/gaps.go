package index

import (
	"math/rand/v2"

	"github.com/replkv/replkv/store/internal/row"
)

// gap is a range of user keys that is known to contain no live key. A range scan skips it, instead
// of visiting the rows of deleted keys and Pebble's tombstones one by one.
type gap struct {
	row.Span
	lastChange uint64 // no key in the range has changed after this revision, apart from garbage-collected history
	// savedAtLower and savedAtUpper estimate how many iterator steps the gap saves near each of its
	// ends. If new keys split a gap, the parts between two new keys get zero for both, because they
	// usually hide no deleted rows.
	savedAtLower, savedAtUpper int
}

// weight estimates how many iterator steps a scan saves by skipping the gap.
func (g *gap) weight() int { return g.savedAtLower + g.savedAtUpper }

// size returns how much memory g takes up in a gapNode.
func (g *gap) size() int { return 96 + len(g.Lower) + len(g.Upper) }

// commonPrefixLen returns the length of the prefix that the gap's bounds have in common. It is
// short for a wide gap.
func (g *gap) commonPrefixLen() (n int) {
	for n < min(len(g.Lower), len(g.Upper)) && g.Lower[n] == g.Upper[n] {
		n++
	}
	return n
}

// gaps is the set of empty key ranges that scans have found. It is a cache: it is kept in memory,
// differs between members, and never changes the result of a read.
type gaps struct {
	tree            *gapNode // no two gaps in it overlap
	bytes, limit    int
	zeroWeightBytes int      // the memory taken by gaps that are not known to save any steps
	rng             rand.PCG // for the priorities in the tree
}

// maxGapBytes returns the most memory that the gaps may take from a cache of this size. They take
// only what they use; see shareMemoryLocked. A gap saves far more work than a cached key of the
// same size.
func maxGapBytes(cache int) int { return cache / 4 }

// shareMemoryLocked sets the limit of the key and value cache to the memory that the Bloom filters,
// the gaps and the engine do not use. It keeps a little even if all of those are at their limits.
func (x *Index) shareMemoryLocked() {
	c := &x.mu.census
	left := x.sizes.memory - c.filter.size() - c.next.size() - x.mu.gaps.bytes - x.mu.lent
	x.mu.limit = max(left, x.sizes.lendable/4) / 2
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
		g.Lower = min(g.Lower, o.Lower)
		g.Upper = max(g.Upper, o.Upper)
		g.lastChange = max(g.lastChange, o.lastChange)
		known += o.weight()
		l.remove(o)
	}
	weight := max(known, g.weight())
	g.savedAtLower, g.savedAtUpper = weight/2, weight-weight/2
	l.insert(g)
}

// divide splits the gap that contains a newly created key, if there is one, into the parts below
// and above that key.
func (l *gaps) divide(key string) {
	g := l.tree.containing(key)
	if g == nil {
		return
	}
	next := row.AllKeys.Lower + key + "\x00"
	l.remove(g)
	l.insert(gap{Span: row.Span{Lower: g.Lower, Upper: next[:len(next)-1]}, lastChange: g.lastChange, savedAtLower: g.savedAtLower})
	l.insert(gap{Span: row.Span{Lower: next, Upper: g.Upper}, lastChange: g.lastChange, savedAtUpper: g.savedAtUpper})
}

// insert adds a gap that overlaps no other, and evicts the least useful gaps until the rest fit.
// These may include the new one. So if scans use more gaps than fit, most of the cached ones stay
// instead of being cycled out.
//
// Each key that is created in a gap can split off a gap with zero weight. Those get only a small
// part of the limit, because they would otherwise take all of it from the key and value cache.
func (l *gaps) insert(g gap) {
	if g.Empty() {
		return
	}
	l.tree = l.tree.with(&gapNode{gap: g, priority: uint32(l.rng.Uint64()), commonPrefix: int32(g.commonPrefixLen())})
	l.count(&g, g.size())
	for l.bytes > l.limit || l.zeroWeightBytes > max(l.limit/64, 4<<10) {
		l.remove(l.tree.minUseful)
	}
}

func (l *gaps) remove(n *gapNode) {
	l.tree = l.tree.without(n)
	l.count(&n.gap, -n.size())
}

func (l *gaps) count(g *gap, bytes int) {
	l.bytes += bytes
	if g.weight() == 0 {
		l.zeroWeightBytes += bytes
	}
}

// births is a node in a linked list of newly created keys, with one node for each applied batch.
// The index keeps only the last node, which is still empty. A scan keeps the node at which it
// began, so that it can exclude the keys that were created since from the gaps that it finds.
type births struct {
	keys   []string
	before int // the number of keys in all earlier nodes
	next   *births
}
