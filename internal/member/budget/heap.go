package budget

import (
	"os"
	"runtime/debug"
	"sync/atomic"
)

// ownLimit is the limit that LimitHeap has set. It follows from the sizes, so they ignore it.
var ownLimit atomic.Int64

// LimitHeap makes Go collect its garbage before the container is full, unless GOMEMLIMIT is set.
// Otherwise the heap grows to twice the size of what is in use. The limit holds for the whole
// process, so only a command may set it. cache is Config.CacheBytes, or 0 for the default. It returns
// the limit, or 0 if it has set none.
func LimitHeap(cache int64) int64 {
	p := Here()
	if p.Memory == 0 || os.Getenv("GOMEMLIMIT") != "" {
		return 0
	}
	limit := p.softLimit(cache)
	ownLimit.Store(limit)
	debug.SetMemoryLimit(limit)
	return limit
}

// softLimit leaves room for the cache, most of which lies outside the heap, and an eighth of the
// memory for the program's code and the kernel's buffers. A large cache has a large part on the
// heap, so the limit is at least half of the memory.
func (p Process) softLimit(cache int64) int64 {
	return max(p.Memory-p.Sizes(cache).Cache-p.Memory/8, p.Memory/2)
}
