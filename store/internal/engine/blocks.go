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
	least int64

	mu      sync.Mutex // protects the fields below
	size    int64
	release func() // ends the reservation of the rest
}

func newBlockCache(o *Options) *blockCache {
	// Pebble takes the memory of its memtables from this cache. There are usually two, and one more is kept for reuse.
	size := min(o.CacheBytes/4, max(16<<20, o.CacheBytes/8)+2*o.MemTableBytes)
	if o.MemTableBytes < 8<<20 { // in a small container, they would leave no room for the index blocks, which each read needs
		size = max(size, min(o.CacheBytes/2, 3*o.MemTableBytes+4<<20))
	}
	// The cache has four shards for each processor, and a block must fit into its shard.
	c := &blockCache{Cache: pebble.NewCache(size), least: max(16<<20, int64(runtime.GOMAXPROCS(0))*4<<20) + 3*o.MemTableBytes, release: func() {}}
	c.size = c.MaxSize()
	return c
}

// LimitBlocks limits the cached blocks to about this size, beyond what every state needs. The limit never exceeds the
// engine's share of Options.CacheBytes.
func (e *Engine) LimitBlocks(bytes int64) {
	c := e.blocks
	size := min(c.least+bytes&^(1<<20-1), c.MaxSize()) // in whole MiB, so that it changes rarely
	c.mu.Lock()
	defer c.mu.Unlock()
	if size != c.size {
		c.release()
		c.size, c.release = size, c.Reserve(int(c.MaxSize()-size))
	}
}
