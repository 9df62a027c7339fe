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
// LimitHeap returns the limit, or 0 if it has set none.
func LimitHeap() int64 {
	p := Here()
	if p.Memory == 0 || os.Getenv("GOMEMLIMIT") != "" || os.Getenv("GOGC") != "" {
		return 0
	}
	limit := p.softLimit()
	ownLimit.Store(limit)
	debug.SetMemoryLimit(limit)
	return limit
}

// softLimit leaves room for the default cache, most of which lies outside the heap, and an eighth of
// the memory for the program's code and the kernel's buffers. A larger cache does not lower the
// limit, because it may be empty, and has a large part on the heap when it is full.
func (p Process) softLimit() int64 {
	return max(p.Memory-p.Sizes(0).Cache-p.Memory/8, p.Memory/2)
}
