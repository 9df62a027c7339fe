package collection

import "maps"

// This file replaces maps and slices that are much larger than their contents. A Go map never
// shrinks, and clearing it or ranging over it takes time in proportion to the most entries that it
// has ever had. One large operation would otherwise slow down all later ones.

const (
	// small is the size up to which the unused space costs less than a new allocation.
	small = 64
	// slack is how many times larger than its contents a map or slice may be. Copying the contents
	// therefore costs a fraction of what the removals before it did.
	slack = 8
	// huge is the size above which ClearMap does not keep a map, because the next round may be far
	// away.
	huge = 16 << 10
)

// Peak is the most entries that a map has had. The zero value suits a new map.
type Peak int

// oversized records that the map has n entries, and reports whether it should be replaced.
func (p *Peak) oversized(n int) bool {
	*p = max(*p, Peak(n))
	return *p > small && int(*p) > slack*n
}

// ShrinkMap returns m, or a smaller copy if most of its entries are gone. Call it between changes
// to m.
func ShrinkMap[K comparable, V any](m map[K]V, p *Peak) map[K]V {
	if !p.oversized(len(m)) {
		return m
	}
	*p = Peak(len(m))
	smaller := make(map[K]V, len(m)) // maps.Clone would keep the size
	maps.Copy(smaller, m)
	return smaller
}

// ClearMap returns an empty map for the next round of work. It reuses m unless the last round
// needed only a small part of it.
func ClearMap[K comparable, V any](m map[K]V, p *Peak) map[K]V {
	if p.oversized(len(m)) || len(m) > huge {
		*p = 0
		return map[K]V{}
	}
	clear(m)
	return m
}

// ShrinkSlice returns s, or a smaller copy if most of its capacity is unused.
func ShrinkSlice[S ~[]E, E any](s S) S {
	if cap(s) <= small || cap(s) <= slack*len(s) {
		return s
	}
	return append(make(S, 0, 2*len(s)), s...)
}
