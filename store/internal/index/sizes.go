package index

// Options configures an index. See the fields of the same names in store.Options.
type Options struct {
	CacheBytes    int64
	MemTableBytes int64
	SmallPieces   bool
	// LaterCacheBytes is the cache size of another store that will open this state later, or 0. The
	// Bloom filter is sized for that store.
	LaterCacheBytes int64
	// Step is the unit in which the emergency reserve of a small disk is shared out (disk.Step),
	// or 0 on a large disk. It lowers the size of segments, and the amount of index rows that may
	// wait in memory.
	Step int64
	// Space returns the free space that is currently available. The index itself sets the field
	// SnapshotOpen.
	Space func() Space
}

// sizes contains an index's tuning parameters, which limit how much is kept in memory and how much
// work is done in one step. They may differ between members.
type sizes struct {
	memory   int // total bytes for the key and value cache, the Bloom filters and the gaps
	lendable int // the most of that memory that the engine borrows; see Engine.FitBlocks
	// These are the size limits in bytes of one Bloom filter, of the cache of empty key ranges, and
	// of the cache of digests.
	filter, gaps, digests int
	// The fields below limit the work of one background step, or of one read. That work must not
	// grow with the cache or the state.

	// maxWaitingKeys is how many changed keys may wait in memory for their index rows, because each
	// range scan searches all of them. rowsPerWrite is how many index rows are sorted and written
	// in one step. It is also the fewest keys that are worth building a Bloom filter.
	rowsPerWrite, maxWaitingKeys int
	// If waitingBytes is not 0, it limits the size of the changes whose index rows have not been
	// written, as Index.mu.replay counts it.
	waitingBytes      int64
	maxKeysFromMemory int // how many waiting keys a scan takes from memory, instead of writing their index rows
	minGapSteps       int // how many iterator steps an empty key range must save to be cached
	digestChanges     int // the number of changes at which a digest ends
	// A segment of the history ends when it reaches this number of changes or bytes. Segments are
	// garbage-collected as a whole, so larger ones would free space later. Smaller ones would have
	// more overhead, because each stores its counters and a list of the changes that it makes
	// obsolete.
	segmentChanges, segmentBytes int
	// slack is how many bytes of garbage are not worth a flush and a Pebble compaction, however
	// small the state is. See newCollector.
	slack int64
	// step is how many rows are written or deleted in one batch, so that other writers do not have
	// to wait for long.
	step int
	// sortBytes is how many bytes are sorted in memory to make one sorted run, and how many one
	// step of a merge copies.
	sortBytes int
	// A merge has at most fanIn input runs. It frees their copied parts whenever it has copied
	// releaseBytes for each input.
	fanIn        int
	releaseBytes int64
}

func (o *Options) sizes() sizes {
	if o.SmallPieces {
		return sizes{memory: 8 << 10, filter: 64, gaps: 1 << 10, digests: 4 << 10, rowsPerWrite: 7, maxWaitingKeys: 14, maxKeysFromMemory: 3, minGapSteps: 2, digestChanges: 8,
			segmentChanges: 5, segmentBytes: 1000, step: 2, sortBytes: 100, fanIn: 6, releaseBytes: 30}
	}
	cache := int(o.CacheBytes)
	z := sizes{filter: cache / 8, gaps: maxGapBytes(cache), digests: min(cache/16, 32<<20), rowsPerWrite: 4 << 10, maxWaitingKeys: 128 << 10,
		maxKeysFromMemory: 256, minGapSteps: 32, digestChanges: 2 << 10, segmentChanges: 64 << 10, segmentBytes: 64 << 20, slack: 4 << 20, step: 256,
		sortBytes: min(max(cache/16, 8<<20), 32<<20), fanIn: 32, releaseBytes: 16 << 20}
	z.lendable = cache / 4
	if o.MemTableBytes > 0 {
		z.sortBytes = min(z.sortBytes, int(2*o.MemTableBytes))
	}
	if o.Step > 0 {
		z.segmentBytes = int(4 * o.Step)
		z.waitingBytes = 2 * o.Step
		z.releaseBytes = o.Step
	}
	more := max(0, int(o.LaterCacheBytes)/8-z.filter)
	z.filter, z.memory = z.filter+more, cache/4*3-z.digests+more
	return z
}

// mergeSpace returns the free disk space that suffices for a merge of any size, because a merge
// frees its input files as it goes.
func (z *sizes) mergeSpace() int64 { return 2 * z.releaseBytes }

// SegmentChanges returns the number of changes at which a segment of the history ends, and a new
// one begins.
func (x *Index) SegmentChanges() int { return x.sizes.segmentChanges }
