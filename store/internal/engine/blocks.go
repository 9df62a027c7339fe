package engine

import (
	"runtime"
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// blockCache is Pebble's cache, of which only a part may be in use. Pebble also takes the memory of
// its memtables from it. There are usually two, of which one is being flushed or kept for reuse,
// and at times three.
//
// Pebble caches every block that an iterator reads. So a scan would leave each value in memory
// twice, and the collection of garbage would fill the cache with history that no caller reads.
type blockCache struct {
	*pebble.Cache
	minBytes int64 // for blocks
	memTable int64 // the size of a full one
	quarter  int64 // of Options.CacheBytes
	usual    int64 // the most that is in use, unless the essential blocks need more

	mu      sync.Mutex // protects the fields below
	demand  BlockDemand
	written int64 // the largest argument of noteWritten
	size    int64
	release func() // ends the reservation of the rest
}

// BlockDemand says how many bytes of blocks a state can use.
type BlockDemand struct {
	Essential int64 // what most reads pass through, such as the filters and indexes of the files
	Useful    int64 // all that is worth caching, beyond what every state needs
}

func newBlockCache(o *Options) *blockCache {
	c := &blockCache{memTable: o.MemTableBytes, quarter: o.CacheBytes / 4, release: func() {}}
	// The cache has four shards for each processor, and a block must fit into its shard.
	c.minBytes = max(16<<20, int64(runtime.GOMAXPROCS(0))*4<<20)
	c.usual = min(c.quarter, max(16<<20, o.CacheBytes/8)+2*c.memTable)
	c.usual = max(c.usual, min(o.CacheBytes/2, 3*c.memTable+4<<20))
	c.Cache = pebble.NewCache(max(c.usual, 2*c.memTable+c.quarter))
	c.fit(BlockDemand{Useful: c.usual})
	return c
}

// FitBlocks sizes the cache of blocks. The essential blocks get up to a quarter of
// Options.CacheBytes, even if the memtables have taken the engine's share. FitBlocks returns how
// much the store's other caches must give up for that.
//
// Without those blocks, each lookup would read the filters and indexes of the files again.
func (e *Engine) FitBlocks(d BlockDemand) (borrowed int64) { return e.blocks.fit(d) }

func (c *blockCache) fit(d BlockDemand) (borrowed int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.demand = d
	c.resize()
	// The memtables take their memory whether the cache has space for them or not.
	return max(0, c.size-max(c.usual, c.quarter, c.memTables(2)))
}

// memTableFactor is about the most that the memtables take for each byte that has been written.
// They begin small, and double when they are full.
const memTableFactor = 8

// memTables returns the most that n memtables can take so far.
func (c *blockCache) memTables(n int64) int64 { return min(memTableFactor*c.written, n*c.memTable) }

// noteWritten makes space for the memtables of an engine that has committed so many bytes since it
// was opened. Blocks would fill any space that the memtables do not need yet.
func (c *blockCache) noteWritten(bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.written = max(c.written, bytes)
	c.resize()
}

func (c *blockCache) resize() {
	const mib = 1 << 20 // the unit of the size, so that it changes rarely
	useful := c.minBytes + (c.demand.Useful+c.memTables(3))/mib*mib
	essential := (min(c.demand.Essential+mib, c.quarter) + c.memTables(2)) / mib * mib
	size := max(min(useful, c.usual), essential)
	if size != c.size {
		c.release()
		c.size = size
		c.release = c.Reserve(int(c.MaxSize() - size))
	}
}
