package disk

import (
	"sync"
	"sync/atomic"
)

// unreadValues removes new blob files from the page cache while the store is not reading any.
//
// The store has the newest values in its own memory, so most blob files are never read. At full load,
// they would displace more than 1 GB of the application's cached files every minute.
//
// Writes can also pause while the kernel reclaims that memory. The drawback is that the first read from a removed file goes
// to the disk.
type unreadValues struct {
	read atomic.Bool // whether any blob file has been read since the last one was created

	mu    sync.Mutex
	names []string // the files that were created since the last read, oldest first; guarded by mu
}

// cachedValueFiles is how many of the newest blob files always stay cached, for watches that lag behind.
// They cover the latest writes, whatever the size of the state, and use the kernel's memory, not the store's.
const cachedValueFiles = 4

// created records a new blob file.
func (u *unreadValues) created(name string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.read.Swap(false) {
		u.names = nil
	}
	u.names = append(u.names, name)
	if len(u.names) > cachedValueFiles {
		uncache(u.names[0])
		u.names = u.names[1:]
	}
}
