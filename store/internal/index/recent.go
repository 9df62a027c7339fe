package index

import (
	"hash/maphash"
	"math"
	"sync"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// This file tells a page that is read again from one that is read for the first time.

// pageMark identifies a page by the lowest hash of its keys (MinHash). The more two pages overlap,
// the likelier they share it.
type pageMark struct {
	hash uint64
	pageStart
}

// pageStart says where a page begins.
type pageStart struct {
	bound  uint32 // a hash of the bound at which its scan began
	before int32  // how many items precede the one with the lowest hash
}

// follows reports whether s lies further along than the start of an earlier page with the same
// lowest hash.
func (s pageStart) follows(earlier pageStart) bool {
	return s.bound != earlier.bound && s.before < earlier.before
}

func markOf(seed maphash.Seed, span row.Span, p Page, items []kv.Item) pageMark {
	if len(items) == 0 {
		return pageMark{hash: maphash.String(seed, span.Lower)}
	}
	bound := span.Lower
	if p.Reverse {
		bound = span.Upper
	}
	mark := pageMark{math.MaxUint64, pageStart{bound: uint32(maphash.String(seed, bound))}}
	for i := range items {
		if hash := maphash.String(seed, items[i].Key); hash < mark.hash {
			mark.hash = hash
			mark.before = int32(i)
		}
	}
	if p.KeysOnly { // an export that follows a Count is still the first read of its values
		mark.hash = ^mark.hash
	}
	return mark
}

// recentPages remembers the pages that scans have read lately. It forgets them when they would fill
// one and a half generations, which is what first reads get of an empty cache. A much longer loop
// would only evict itself and everything else.
type recentPages struct {
	mu     sync.Mutex
	starts map[uint64]pageStart // by pageMark.hash
	bytes  int
}

const (
	// A page counts as at least minPageBytes, and maxRecentPages are kept, so that their marks
	// take little memory.
	minPageBytes   = 1 << 10
	maxRecentPages = 64 << 10
)

// note records a page that would take so many bytes of the memory, and reports whether it is read
// again. A page that begins within an earlier one is not, because the pages of an export may
// overlap. limit is the size of a generation.
func (r *recentPages) note(mark pageMark, bytes, limit int) (again bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	earlier, known := r.starts[mark.hash]
	if known && !mark.follows(earlier) {
		return true
	}
	if !known {
		if r.starts == nil || r.bytes >= limit+limit/2 || len(r.starts) >= maxRecentPages {
			r.starts = map[uint64]pageStart{}
			r.bytes = 0
		}
		r.bytes += max(bytes, minPageBytes)
	}
	r.starts[mark.hash] = mark.pageStart
	return false
}
