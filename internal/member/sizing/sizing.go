// Package sizing derives the default sizes of a member's caches and queues from the memory that is
// left for the store. A smaller size only costs time. But a watch that overflows its queue reads
// the history, which must still exist. The root package asks it when it creates the parts, and the
// commands ask it for the limit of their heap.
//
// # What takes memory
//
// Memtables (2, or up to 8 while flushes lag) and cached blocks take up to a quarter of the cache,
// or up to half of one below 112 MiB. With many keys, the blocks alone get a quarter. With cgo,
// both lie outside the Go heap, where glibc would keep about 100 MB after they are freed unless
// M_MMAP_THRESHOLD is set.
//
// The rest of the cache holds recently used keys and values, their order in scanned ranges, a
// filter with up to 4 bytes for each key, ranges of deleted keys, and up to 32 MiB for an index of
// the history. A value is cached if it is smaller than about a 24th of the cache.
//
// Beside the Sizes, sorting takes a 16th of the cache, but from 8 to 32 MiB. Entries in flight take
// 5 MiB, or up to 20 MiB if members are far apart, and the log's buffer up to 3 MiB. Each stream
// to a follower that receives the state takes up to 17 MiB, and that follower holds two states
// while it installs one. A lease from Grant takes 40 bytes, 75 on the leader, and about 200 more
// there if it is kept alive. Go's garbage doubles the heap, unless the heap has a limit.
package sizing

import (
	"cmp"
	"math"
	"os"
	"runtime"
	"runtime/debug"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

const mib = 1 << 20

// Process describes the memory of a process.
type Process struct {
	Memory    int64 // of the container or the machine; 0 if it is unknown
	HeapLimit int64 // GOMEMLIMIT; 0 if there is none
	Limited   bool  // whether the heap has a limit, which may also be that of LimitHeap
	// HeapQuarters is how many quarters of the cache lie on the Go heap, at most. One is for the
	// maps of the cached keys, and one for Pebble's memory in a program without cgo. The cached
	// values are on the heap if the system has no mmap.
	HeapQuarters int64
	CgroupErr    error // why the container may have less than Memory
}

// Here describes this process.
func Here() Process {
	memory, _ := memlimit.FromSystem() // 0 if it is unknown
	limit := noLimit
	var err error
	if runtime.GOOS == "linux" {
		limit, err = containerLimit(os.DirFS("/"))
	}
	if limit < cmp.Or(memory, 1<<60) {
		memory = limit
	}
	p := Process{Memory: int64(min(memory, 1<<60)), HeapQuarters: 1 + engineQuarters, CgroupErr: err}
	p.HeapLimit = givenLimit()
	p.Limited = debug.SetMemoryLimit(-1) < math.MaxInt64
	if runtime.GOOS == "windows" {
		p.HeapQuarters = 4
	}
	return p
}

// outside returns how much memory GOMEMLIMIT leaves outside of the Go heap. A limit that leaves
// less than a sixteenth of the memory is taken for a safeguard that the heap does not reach.
func (p Process) outside() int64 { return max(p.Memory-p.HeapLimit, p.Memory/16) }

// usual is the budget from which on a member has its usual sizes. Only the cache grows further.
const usual = 256 * mib

// budget returns the memory that is left for the store. The application keeps at least half.
func (p Process) budget() int64 {
	budget := int64(usual)
	if p.Memory > 0 {
		budget = min(p.Memory/2, max(p.outside()/2, min(p.outside(), usual)))
	}
	if p.HeapLimit > 0 { // the part of the cache that lies on the heap gets between a quarter and a half of the limit
		budget = min(budget, p.HeapLimit/p.HeapQuarters*4)
	}
	return budget
}

// Sizes are the sizes of a member, in bytes.
type Sizes struct {
	Budget int64 // the memory that is left for the store
	Cache  int64 // Config.CacheBytes
	// MemTable is the size of a memtable. The state sorts at most twice as much at a time.
	MemTable     int64
	LogCache     int64 // the newest entries of the log
	Unapplied    int64 // entries that a follower has received and not yet applied
	WatchQueues  int64 // changes that wait for watches that keep up
	WatchBacklog int64 // and for those that are behind; the batches of remote watches may take as much again
}

// Append returns the size of a message with entries for a follower that catches up. Both members
// hold several copies of it.
func (s Sizes) Append() int { return int(s.Unapplied / 4) }

// MissedEntries returns how many entries of the log a leader may keep for a follower. Each takes 4
// bytes of memory, so together they take a 32nd of the budget.
func (s Sizes) MissedEntries() uint64 { return uint64(s.Budget / 32 / 4) }

// Sizes returns the sizes of a member in this process. cache is Config.CacheBytes, or 0 for the
// default.
func (p Process) Sizes(cache int64) Sizes {
	budget := p.budget()
	// share returns a size that is most at the usual budget, and falls in proportion below it.
	share := func(lower, upper int64) int64 { return max(lower, upper/mib*min(budget, usual)/usual*mib) }
	if cache == 0 {
		// About 32 MiB of a small budget go to what no size here limits, such as the writes in
		// progress.
		small := min(budget-32*mib, usual) * 4 / 7 / mib * mib
		cache = min(max(budget/4, min(small, 128*mib), 8*mib), 4<<30)
	}
	return Sizes{Budget: budget, Cache: cache,
		MemTable:     min(max(cache/32, share(2*mib, 8*mib)), 32*mib),
		LogCache:     share(3*mib, 8*mib),                             // several entries of 1 MiB
		Unapplied:    share(4*mib, share(0, 64*mib)),                  // falls faster, because a follower that catches up fills it
		WatchQueues:  max(share(8*mib, 64*mib), min(cache/2, 64*mib)), // so that a program can raise it
		WatchBacklog: share(2*mib, 16*mib)}
}
