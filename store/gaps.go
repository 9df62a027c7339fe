package store

import (
	"cmp"
	"slices"
	"sort"
)

// span is a range of rows in spaceKey, from lower up to, but not including, upper.
type span struct{ lower, upper string }

// allKeys is the span of all keys.
var allKeys = span{string(rune(spaceKey)), string(rune(spaceKey + 1))}

// spanOf returns the span of a range of user keys.
func spanOf(from, to string, open bool) span {
	if open {
		return span{allKeys.lower + from, allKeys.upper}
	}
	return span{allKeys.lower + from, allKeys.lower + to}
}

func (s span) empty() bool { return s.lower >= s.upper }

// has reports whether the row of a user key is in s.
func (s span) has(key []byte) bool {
	return string(key) >= s.lower[1:] && (s.upper == allKeys.upper || string(key) < s.upper[1:])
}

// gap is a span in which no key exists. A walk jumps over it, instead of visiting the rows of
// deleted keys and Pebble's tombstones one by one.
type gap struct {
	span
	since uint64 // no key in the span has changed after this revision, apart from history that has been removed
	// low and high estimate how many steps the gap saves near each of its ends. If new keys divide a
	// gap, the pieces between two of them get neither, because they are usually empty.
	low, high int
}

func (g *gap) weight() int { return g.low + g.high }

// size returns how much memory g takes up.
func (g *gap) size() int { return 56 + len(g.lower) + len(g.upper) }

// shared returns the length of the prefix that g's bounds share. Wide gaps have a short one.
func (g *gap) shared() (n int) {
	for n < min(len(g.lower), len(g.upper)) && g.lower[n] == g.upper[n] {
		n++
	}
	return n
}

// gaps are the gaps that walks have found. They are a cache: they exist only in memory, differ between
// members, and never change the result of a read.
type gaps struct {
	list         []gap // sorted, and without overlaps
	bytes, limit int
}

// after returns the position of the first gap that ends after row.
func (l *gaps) after(row string) int {
	return sort.Search(len(l.list), func(i int) bool { return l.list[i].upper > row })
}

// first returns the first gap that overlaps s, or the last one if reverse is true.
func (l *gaps) first(s span, reverse bool) (gap, bool) {
	i := l.after(s.lower)
	if reverse {
		i = sort.Search(len(l.list), func(i int) bool { return l.list[i].lower >= s.upper }) - 1
	}
	if i < 0 || i == len(l.list) || l.list[i].lower >= s.upper || l.list[i].upper <= s.lower {
		return gap{}, false
	}
	return l.list[i], true
}

// add adds a gap, and merges it with those that it overlaps.
func (l *gaps) add(g gap) {
	from := l.after(g.lower)
	to, known := from, 0
	for ; to < len(l.list) && l.list[to].lower < g.upper; to++ {
		o := &l.list[to]
		g.lower, g.upper, g.since = min(g.lower, o.lower), max(g.upper, o.upper), max(g.since, o.since)
		known += o.weight()
	}
	weight := max(known, g.weight())
	g.low, g.high = weight/2, weight-weight/2
	l.replace(from, to, g)
}

// divide takes a key that has been created out of its gap, if it is in one.
func (l *gaps) divide(key string) {
	i := sort.Search(len(l.list), func(i int) bool {
		upper := l.list[i].upper
		return upper == allKeys.upper || upper[1:] > key
	})
	if i == len(l.list) || l.list[i].lower[1:] > key {
		return
	}
	g, next := l.list[i], allKeys.lower+key+"\x00"
	pieces := []gap{{span: span{g.lower, next[:len(next)-1]}, since: g.since, low: g.low}, {span: span{next, g.upper}, since: g.since, high: g.high}}
	l.replace(i, i+1, slices.DeleteFunc(pieces, func(g gap) bool { return g.empty() })...)
}

// replace replaces some gaps with others. If there are too many, it drops the less useful half.
func (l *gaps) replace(from, to int, with ...gap) {
	for i := from; i < to; i++ {
		l.bytes -= l.list[i].size()
	}
	for i := range with {
		l.bytes += with[i].size()
	}
	if l.list = slices.Replace(l.list, from, to, with...); l.bytes <= l.limit {
		return
	}
	slices.SortFunc(l.list, func(a, b gap) int {
		return cmp.Or(cmp.Compare(b.weight(), a.weight()), cmp.Compare(a.shared(), b.shared()))
	})
	for n := len(l.list); l.bytes > l.limit/2; n-- {
		l.bytes -= l.list[n-1].size()
		l.list = slices.Delete(l.list, n-1, n)
	}
	slices.SortFunc(l.list, func(a, b gap) int { return cmp.Compare(a.lower, b.lower) })
}

// births is a link in a list of the keys that have been created, with one link for each batch. The index keeps
// only the last link, which is still empty. A walk keeps the link at which it began, so that it can
// take the keys that it has not seen out of the gaps that it finds.
type births struct {
	keys   []string
	before int // number of keys in all earlier links
	next   *births
}
