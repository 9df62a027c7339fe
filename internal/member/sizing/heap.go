package sizing

import (
	"context"
	"log/slog"
	"math"
	"os"
	"runtime/debug"
	"sync"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
)

// ownLimit is the limit that LimitHeap has set. It follows from the sizes, so they ignore it.
var ownLimit struct {
	sync.Mutex // also held while the runtime's limit is read or set, so that both agree
	bytes      int64
}

// resizeInterval is how often LimitHeap reads the size of the container.
const resizeInterval = 5 * time.Second

// LimitHeap makes Go collect its garbage before the container is full, unless GOMEMLIMIT or GOGC
// is set. Otherwise the heap grows to twice the size of what is in use. With a low GOGC, live data
// may rightly exceed the limit. The limit holds for the whole process, so only a command may set it.
// It follows the size of the container until ctx is done. cache is Config.CacheBytes, or 0 for the
// default.
func LimitHeap(ctx context.Context, cache int64, log *slog.Logger) { limitHeap(ctx, cache, log, Here) }

func limitHeap(ctx context.Context, cache int64, log *slog.Logger, here func() Process) {
	p := here()
	if p.Memory == 0 || os.Getenv("GOMEMLIMIT") != "" || os.Getenv("GOGC") != "" {
		return
	}
	cache = p.Sizes(cache).Cache // the store keeps this size
	limit := p.softLimit(cache)
	setOwnLimit(limit)
	log.Info("the heap has a soft limit; GOMEMLIMIT overrides it", "limit_bytes", limit)
	first := p
	go func() {
		for wait.Pause(ctx, nil, resizeInterval) == nil {
			p := here()
			if p.Memory == 0 || p.CgroupErr != nil || p.resizedLimit(first, cache) == limit {
				continue
			}
			limit = p.resizedLimit(first, cache)
			setOwnLimit(limit)
			log.Info("the container was resized, and the heap has a new soft limit; restart the member to resize its cache",
				"memory_bytes", p.Memory, "limit_bytes", limit, "cache_bytes", cache)
		}
	}()
}

func setOwnLimit(limit int64) {
	ownLimit.Lock()
	defer ownLimit.Unlock()
	ownLimit.bytes = limit
	debug.SetMemoryLimit(limit)
}

// givenLimit returns the limit of the heap that the user or the application has set, or 0.
func givenLimit() int64 {
	ownLimit.Lock()
	defer ownLimit.Unlock()
	if limit := debug.SetMemoryLimit(-1); limit < math.MaxInt64 && limit != ownLimit.bytes {
		return min(max(limit, 1), 1<<60)
	}
	return 0
}

// softLimit leaves space for the cache, most of which lies outside the heap, and an eighth of the
// memory for the program's code and the kernel's buffers. A cache above the default does not lower
// the limit, because it may be empty, and has a large part on the heap when it is full.
func (p Process) softLimit(cache int64) int64 { return p.resizedLimit(p, cache) }

// resizedLimit is like softLimit, for a store that has kept the cache that it got in first.
func (p Process) resizedLimit(first Process, cache int64) int64 {
	cache = min(first.Sizes(cache).Cache, max(first.Sizes(0).Cache, p.Sizes(0).Cache))
	return max(p.Memory-cache-p.Memory/8, p.Memory/2)
}
