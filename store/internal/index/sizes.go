package index

// Options configures an index. See the fields of the same names in store.Options.
type Options struct {
	CacheBytes    int64
	MemTableBytes int64
	SmallPieces   bool
	// LaterCacheBytes is the cache of the store that will take over the state, or 0. The filter is made for that one.
	LaterCacheBytes int64
	// Step is the margin.Step of a small disk, or 0. It lowers the sizes of segments, and of the rows that may wait.
	Step int64
	// Room returns the present room. The index sets its field Viewed.
	Room func() Room
}

// sizes limits how much is kept in memory and how much work is done in one step. The limits may
// differ between members.
type sizes struct {
	memory int // bytes for both generations of the memory, the filters and the gaps
	// These are the most bytes for a filter, the gaps and the digests.
	filter, gaps, digests int
	// The others limit the work of one step, or of one read. That must not grow with the cache or the state.

	// most is how many changed keys may wait for their rows, because each walk searches all of them. changed is
	// how many rows are sorted and written in one step, and the fewest keys that are worth a survey.
	changed, most int
	waitingBytes  int64 // if it is not 0, it limits the changes whose keys wait for their rows, as memory.replay counts them
	merged        int   // how many of these keys a walk takes from memory, instead of writing their rows
	gap           int   // how many steps a gap must save
	digest        int   // how many changes make a digest
	// A segment ends when it reaches this number of changes or bytes. Segments are removed as a whole,
	// so if they were larger, space would be freed later. If they were smaller, the overhead would be
	// higher, because each segment has a row and a list.
	segmentChanges, segmentBytes int
	// slack is how much garbage is not worth a flush and a compaction, however small the state is. See
	// newCollector.
	slack int64
	// step is how many rows are written or removed at a time, so that other writers do not have to
	// wait for long.
	step int
	// sorted is how many bytes are sorted in memory to make a run, and how many one step of a merge copies.
	sorted int
	// A merge takes at most fanIn runs. It frees their files whenever it has copied release bytes for each of them.
	fanIn   int
	release int64
}

func (o *Options) sizes() sizes {
	if o.SmallPieces {
		return sizes{memory: 8 << 10, filter: 64, gaps: 1 << 10, digests: 4 << 10, changed: 7, most: 14, merged: 3, gap: 2, digest: 8,
			segmentChanges: 5, segmentBytes: 1000, step: 2, sorted: 100, fanIn: 6, release: 30}
	}
	cache := int(o.CacheBytes)
	z := sizes{filter: cache / 8, gaps: gapBytes(cache), digests: min(cache/16, 32<<20), changed: 4 << 10, most: 128 << 10,
		merged: 256, gap: 32, digest: 2 << 10, segmentChanges: 64 << 10, segmentBytes: 64 << 20, slack: 4 << 20, step: 256,
		sorted: min(max(cache/16, 8<<20), 32<<20), fanIn: 32, release: 16 << 20}
	if o.MemTableBytes > 0 {
		z.sorted = min(z.sorted, int(2*o.MemTableBytes))
	}
	if o.Step > 0 {
		z.segmentBytes, z.waitingBytes, z.release = int(4*o.Step), 2*o.Step, o.Step
	}
	more := max(0, int(o.LaterCacheBytes)/8-z.filter)
	z.filter, z.memory = z.filter+more, cache/4*3-z.digests+more
	return z
}

// mergeRoom is enough for a merge of any size, because that frees the old files as it goes.
func (z *sizes) mergeRoom() int64 { return 2 * z.release }

// SegmentChanges returns the number of changes at which a segment ends.
func (x *Index) SegmentChanges() int { return x.sizes.segmentChanges }
