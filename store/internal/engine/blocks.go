package engine

import (
	"runtime"
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// blockCache is Pebble's cache, of which only a part may be in use.
//
// Pebble caches every block that an iterator reads. So a scan would leave each value in memory twice, and the collection of
// garbage would fill the cache with history that no caller reads.
type blockCache struct {
	*pebble.Cache
	least     int64 // for blocks
	memTables int64 // the most that the memtables take

	mu      sync.Mutex // protects the fields below
	blocks  int64      // beyond least
	written int64      // the largest argument of noteWritten
	size    int64
	release func() // ends the reservation of the rest
}

func newBlockCache(o *Options) *blockCache {
	// Pebble takes the memory of its memtables from this cache. There are usually two, and one more is kept for reuse.
	size := min(o.CacheBytes/4, max(16<<20, o.CacheBytes/8)+2*o.MemTableBytes)
	// In a small cache, they would leave no room for the filters and index blocks, which each read needs.
	size = max(size, min(o.CacheBytes/2, 3*o.MemTableBytes+4<<20))
	// The cache has four shards for each processor, and a block must fit into its shard.
	c := &blockCache{Cache: pebble.NewCache(size), least: max(16<<20, int64(runtime.GOMAXPROCS(0))*4<<20), memTables: 3 * o.MemTableBytes, release: func() {}}
	c.size, c.blocks = c.MaxSize(), c.MaxSize()
	return c
}

// LimitBlocks limits the cached blocks to about this size, beyond what every state needs. The limit never exceeds the
// engine's share of Options.CacheBytes.
func (e *Engine) LimitBlocks(bytes int64) {
	c := e.blocks
	c.mu.Lock()
	defer c.mu.Unlock()
	c.blocks = bytes
	c.resize()
}

// memTableFactor is about the most that the memtables take for each byte that has been written. They begin small, and double
// when they are full.
const memTableFactor = 8

// noteWritten makes room for the memtables of an engine that has committed so many bytes since it was opened. Blocks
// would fill any room that the memtables do not need yet.
func (c *blockCache) noteWritten(bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.written = max(c.written, bytes)
	c.resize()
}

func (c *blockCache) resize() {
	more := c.blocks + min(memTableFactor*c.written, c.memTables)
	size := min(c.least+more&^(1<<20-1), c.MaxSize()) // in whole MiB, so that it changes rarely
	if size != c.size {
		c.release()
		c.size, c.release = size, c.Reserve(int(c.MaxSize()-size))
	}
}
