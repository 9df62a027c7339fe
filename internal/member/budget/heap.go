package budget

import (
	"os"
	"runtime/debug"
	"sync/atomic"
)

// ownLimit is the limit that LimitHeap has set. It follows from the sizes, so they ignore it.
var ownLimit atomic.Int64

// LimitHeap makes Go collect its garbage before the container is full, unless GOMEMLIMIT or GOGC
// is set. Otherwise the heap grows to twice the size of what is in use. With a low GOGC, live data
// may rightly exceed the limit. The limit holds for the whole process, so only a command may set it.
// cache is Config.CacheBytes, or 0 for the default. LimitHeap returns the limit, or 0 if it has set
// none.
func LimitHeap(cache int64) int64 {
	p := Here()
	if p.Memory == 0 || os.Getenv("GOMEMLIMIT") != "" || os.Getenv("GOGC") != "" {
		return 0
	}
	limit := p.softLimit(cache)
	ownLimit.Store(limit)
	debug.SetMemoryLimit(limit)
	return limit
}

// softLimit leaves room for the cache, most of which lies outside the heap, and an eighth of the
// memory for the program's code and the kernel's buffers. A cache above the default does not lower
// the limit, because it may be empty, and has a large part on the heap when it is full.
func (p Process) softLimit(cache int64) int64 {
	cache = min(p.Sizes(cache).Cache, p.Sizes(0).Cache)
	return max(p.Memory-cache-p.Memory/8, p.Memory/2)
}
