package index

import "slices"

// Each pass sorts by one digit. The counters for this many bits fit into the L1 cache.
const (
	digitBits = 11
	digits    = 1 << digitBits
)

// radixSort sorts list in ascending order. It needs one pass for every 11 bits of the difference between
// the largest and the smallest number, and a temporary copy of list.
func radixSort(list []uint64) {
	if len(list) < digits {
		slices.Sort(list)
		return
	}
	lowest := slices.Min(list)
	span := slices.Max(list) - lowest
	from, to := list, make([]uint64, len(list))
	for shift := 0; span>>shift > 0; shift += digitBits {
		var next [digits + 1]int // where the next number with each digit goes
		for _, n := range from {
			next[(n-lowest)>>shift%digits+1]++
		}
		for d := range digits {
			next[d+1] += next[d]
		}
		for _, n := range from {
			d := (n - lowest) >> shift % digits
			to[next[d]] = n
			next[d]++
		}
		from, to = to, from
	}
	copy(list, from)
}
