package kv

import (
	"iter"
	"math"
	"slices"
	"sort"
)

// This file lets the scans of an Update skip the stored keys that it has deleted or replaced.
// Otherwise a function that repeatedly takes the first key of a range would read all the keys that
// it has taken before, each time.
//
// A run is a range in which the transaction has written every key of the snapshot. A scan notes the
// runs that it passes. They stay valid, because a transaction never takes back a write.

// longRun is how many keys a run must have to be noted. Skipping one costs a client a request.
const longRun = 16

// stored yields the snapshot's items in r. It skips long runs of keys in t.seen, for which the caller
// uses the transaction's own writes instead. o.Limit is only how many it expects to be taken.
func (t frozenTx) stored(r Range, o ScanOptions) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		run := passedRun{scanProgress: scanProgress{r: r, reverse: o.Reverse}}
		defer func() { t.noteRun(run) }()
		if rest := t.skipRun(r, o.Reverse); rest != r {
			r = rest
			run.keys = longRun
			o.Limit = 2 * min(o.Limit, math.MaxInt/2) // what the previous scan has yielded is probably deleted, too
		}
		skipAfter := longRun // doubles, so that many short runs cost few requests
		last := ""           // r is narrowed only where it is needed, because that allocates
		for more := true; more; {
			more = false
			n := 0
			for item, err := range t.from.Scan(t.ctx, r, o) {
				if err != nil {
					yield(item, err)
					return
				}
				n++
				if t.seen.has(item.Key) {
					if run.keys == 0 && last != "" {
						run.r = r.beyond(last, o.Reverse)
					}
					run.keys++
					run.last = item.Key
				} else {
					t.noteRun(run)
					run.keys = 0
				}
				last = item.Key
				if !yield(item, nil) {
					return
				}
				if run.keys < skipAfter {
					continue
				}
				r = r.beyond(last, o.Reverse)
				if rest := t.skipRun(r, o.Reverse); rest != r {
					r = rest
					skipAfter *= 2
					more = true
					break
				}
			}
			if n == o.Limit && n > 0 {
				r = r.beyond(last, o.Reverse)
				o.Limit = 16 * min(o.Limit, math.MaxInt/16)
				more = true
			}
		}
	}
}

// passedRun is the run that a scan is in.
type passedRun struct {
	scanProgress
	keys int
}

func (t *txState) noteRun(run passedRun) {
	if run.keys >= longRun && run.last != "" {
		t.runs.add(run.covered())
	}
}

// skipRun returns r without the run that it begins with. A view that lacks some of the writes must
// read all keys.
func (t frozenTx) skipRun(r Range, reverse bool) Range {
	if t.seen != t.writes.tree {
		return r
	}
	return t.runs.trim(r, reverse)
}

// rangeSet has sorted ranges that neither overlap nor touch.
type rangeSet []Range

// around returns the positions of the ranges that overlap or touch r.
func (s rangeSet) around(r Range) (first, end int) {
	first = sort.Search(len(s), func(i int) bool { return s[i].open || s[i].to >= r.from })
	end = sort.Search(len(s), func(i int) bool { return !r.open && s[i].from > r.to })
	return first, end
}

func (s *rangeSet) add(r Range) {
	first, end := s.around(r)
	for _, old := range (*s)[first:end] {
		r.from = min(r.from, old.from)
		if old.open || !r.open && old.to > r.to {
			r.to = old.to
			r.open = old.open
		}
	}
	*s = slices.Replace(*s, first, end, r)
}

// trim removes the keys of the set from the beginning of r, or from its end if reverse is true.
func (s rangeSet) trim(r Range, reverse bool) Range {
	first, end := s.around(r)
	if first == end {
		return r
	}
	head := s[first]
	tail := s[end-1]
	switch {
	case head.Covers(r):
		return Between(r.from, r.from)
	case !reverse && head.from <= r.from:
		r.from = head.to
	case reverse && (tail.open || !r.open && tail.to >= r.to):
		return r.Before(tail.from)
	}
	return r
}
