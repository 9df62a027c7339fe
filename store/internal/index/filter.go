package index

import (
	"context"
	"errors"
	"math/bits"
	"sync/atomic"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// bloomFilter is a Bloom filter of the user keys in the index, including those whose index rows are
// not written yet. It spares the write of a new key a search through all levels of Pebble. All bits
// of a key are in one word, so that a lookup has at most one cache miss.
//
// Pebble's own filters cannot spare that search, because Get skips those of the last level.
type bloomFilter struct {
	words []atomic.Uint64
	keys  int // how many keys it was sized for
}

// newBloomFilter returns a filter with 4 bytes for each key, which is enough for filterGrowth times
// as many keys.
func newBloomFilter(keys, maxBytes int) *bloomFilter {
	return &bloomFilter{words: make([]atomic.Uint64, filterBytes(keys, maxBytes)/8+1), keys: keys}
}

func filterBytes(keys, maxBytes int) int { return min(4*keys, maxBytes) }

// filterGrowth is how many times its original number of keys a Bloom filter may hold before it is
// rebuilt. The false positive rate is then about 2%.
const filterGrowth = 3

// filterHash is FNV-1a, with its bits mixed. It must be the same in every process, because the
// Bloom filter is saved to disk.
func filterHash[K []byte | string](key K) uint64 {
	h := uint64(0xcbf29ce484222325)
	for i := range len(key) {
		h = (h ^ uint64(key[i])) * 0x100000001b3
	}
	high, low := bits.Mul64(h, 0x9e3779b97f4a7c15)
	return high ^ low
}

func (f *bloomFilter) bits(hash uint64) (*atomic.Uint64, uint64) {
	at, _ := bits.Mul64(hash, uint64(len(f.words)))
	return &f.words[at], 1<<(hash&63) | 1<<(hash>>6&63) | 1<<(hash>>12&63) | 1<<(hash>>18&63) | 1<<(hash>>24&63)
}

func (f *bloomFilter) add(hash uint64) {
	if f != nil {
		word, bits := f.bits(hash)
		word.Or(bits)
	}
}

// excludes reports whether the key with this hash is certainly not in the filter. A nil filter
// excludes no key.
func (f *bloomFilter) excludes(hash uint64) bool {
	if f == nil {
		return false
	}
	word, bits := f.bits(hash)
	return word.Load()&bits != bits
}

func (f *bloomFilter) size() int {
	if f == nil {
		return 0
	}
	return 8 * len(f.words)
}

// census holds the Bloom filter of all keys, and the counters that decide when it is rebuilt or
// saved.
type census struct {
	filter *bloomFilter // nil until it has first been built or loaded
	next   *bloomFilter // the filter that is being built; nil if no rebuild is running
	// rows is the number of keys that the last rebuild found, or an upper bound. created and
	// deleted count the keys that have been created and deleted since that rebuild began.
	rows, created, deleted int
	// exact is true if no index row has been removed since the last rebuild began. A new filter
	// would then have the same keys.
	exact bool

	// These compare the filter with the copy that was last saved to disk: the number of keys in
	// that copy, the number of changes since, and whether the filter has been replaced since.
	savedKeys, unsaved int
	filterReplaced     bool
}

func (c *census) create(hash uint64) {
	c.created++
	c.filter.add(hash)
	c.next.add(hash)
}

// rebuildDue reports whether the Bloom filter should be rebuilt. The changes since the last rebuild
// are then a fixed share of all keys, so the amortized cost for each change is only a few steps.
// Fewer than least keys are not worth a rebuild.
func (c *census) rebuildDue(minimum int) bool {
	keys := c.rows + c.created
	if c.filter == nil {
		return keys >= minimum
	}
	return c.filterOverfull() || c.deleted >= max(minimum, keys/4)
}

// filterOverfull reports whether the Bloom filter holds so many keys that it gives too many false
// positives.
func (c *census) filterOverfull() bool { return c.rows+c.created > filterGrowth*c.filter.keys }

// absentLocked reports whether the Bloom filter proves that key is not in the index.
func (x *Index) absentLocked(key []byte) bool {
	return x.mu.census.filter.excludes(filterHash(key))
}

// SurveyDue reports whether Survey should be called to rebuild the Bloom filter, or to find the key
// ranges that deletions have emptied.
func (x *Index) SurveyDue() bool {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.mu.census.rebuildDue(x.sizes.rowsPerWrite)
}

// Survey scans all keys, to rebuild the Bloom filter and to find empty key ranges that later scans
// can skip. It uses a third of a processor. It calls check often, and ends if that returns an error
// or ctx is done. Calls must not overlap.
func (x *Index) Survey(ctx context.Context, check func() error) error {
	p := newPacer(ctx)
	return x.rebuildFilter(func() error {
		if err := check(); err != nil {
			return err
		}
		return p.rest()
	})
}

// rebuildFilter does the work of Survey. It finds the empty key ranges before a reader has to, and
// fills a new Bloom filter unless the old one is as good. It calls rest often, and ends if that
// returns an error. After a failed read, the index has no filter. Calls must not overlap.
func (x *Index) rebuildFilter(rest func() error) error {
	var keep bool
	x.changeCensus(func(c *census) { keep = c.exact && c.filter != nil && !c.filterOverfull() })
	if keep {
		return x.findGaps(rest)
	}
	keys, err := x.estimateKeys()
	f, rows := newBloomFilter(max(keys, x.sizes.rowsPerWrite), x.sizes.filter), 0
	var before census
	x.changeCensus(func(c *census) {
		before = *c
		c.next = f
		c.created = 0
		c.deleted = 0
		c.exact = true
	})
	if err == nil {
		err = x.scanAllKeys(0, rest, func(key []byte) {
			f.add(filterHash(key))
			rows++
		})
	}
	x.changeCensus(func(c *census) {
		c.next = nil
		switch {
		case err == nil:
			c.filter = f
			c.rows = rows
			c.filterReplaced = true
		case errors.Is(err, kv.ErrClosed):
			// The store is closing. Restore the counters, so that the rebuild is still due after a
			// restart.
			c.created += before.created
			c.deleted += before.deleted
			c.exact = false
		default:
			*c = census{}
		}
	})
	return err
}

// findGaps scans all keys to find empty key ranges, without rebuilding the Bloom filter. So it can
// skip the ranges that are already known, instead of reading their rows again and pushing other
// blocks out of Pebble's cache.
func (x *Index) findGaps(rest func() error) error {
	x.mu.RLock()
	rev, deleted := uint64(x.mu.state.Revision), x.mu.census.deleted
	x.mu.RUnlock()
	err := x.scanAllKeys(rev, rest, func([]byte) {})
	if !errors.Is(err, kv.ErrClosed) { // if the store is closing, the scan stays due after a restart
		x.changeCensus(func(c *census) { c.deleted -= deleted })
	}
	return err
}

// scanAllKeys calls fn with each key in the index, including deleted ones. It skips known empty key
// ranges as far as after allows; see Course.After.
func (x *Index) scanAllKeys(after uint64, rest func() error, fn func(key []byte)) (err error) {
	rows := 0
	for left := row.AllKeys; err == nil && !left.Empty(); {
		part := left
		left = row.Span{}
		for key := range (Source{x: x}).Versions(Course{Span: part, After: after, withDeleted: true}, &err) {
			fn(key)
			rows++
			if rows%x.sizes.step == 0 {
				if err = rest(); err != nil {
					break
				}
			}
			if rows%(x.sizes.step*x.sizes.rowsPerWrite) == 0 {
				// An open iterator keeps Pebble from deleting old files, so continue with a new
				// one.
				left = row.Span{Lower: row.AllKeys.Lower + string(key) + "\x00", Upper: row.AllKeys.Upper}
				break
			}
		}
	}
	return err
}

// estimateKeys returns about how many keys the index has, including those whose index rows are not
// written yet.
func (x *Index) estimateKeys() (int, error) {
	x.mu.RLock()
	c, waiting := x.mu.census, len(x.mu.changed)
	x.mu.RUnlock()
	if c.filter != nil {
		return c.rows + c.created, nil
	}
	bytes, err := x.db.EstimateDiskUsage([]byte(row.AllKeys.Lower), []byte(row.AllKeys.Upper))
	// Without a filter, c.rows is only an upper bound, because it counts old versions too.
	return min(c.rows, int(bytes/8)+waiting) + c.created, row.AsCorrupt(err)
}

// changeCensus calls fn with the index locked, and then adjusts the limit of the key and value
// cache to the new size of the Bloom filters.
func (x *Index) changeCensus(fn func(*census)) {
	x.mu.Lock()
	defer x.mu.Unlock()
	fn(&x.mu.census)
	x.shareMemoryLocked()
}

// emptied summarizes the deletions since Explore last ran, which may have left an empty key range.
type emptied struct {
	first, last string // the lowest and the highest deleted key
	count       int
}

func (e *emptied) add(key string) {
	e.count++
	if e.count == 1 {
		e.first, e.last = key, key
	}
	e.first, e.last = min(e.first, key), max(e.last, key)
}

// Explore scans the range in which many keys have just been deleted, so that it is cached as empty
// before a reader or Survey gets there. It stops early if it finds many live keys there.
func (x *Index) Explore() (err error) {
	x.mu.Lock()
	e, rev := x.mu.emptied, x.mu.state.Revision
	if e.count >= x.sizes.rowsPerWrite {
		x.mu.emptied = emptied{}
	}
	x.mu.Unlock()
	if e.count < x.sizes.rowsPerWrite {
		return nil
	}
	live := 0
	for _, v := range (Source{x: x}).Versions(Course{Span: row.SpanOf(e.first, e.last+"\x00", false), After: uint64(rev)}, &err) {
		if v.Live() {
			live++
			if live > x.sizes.step {
				break
			}
		}
	}
	return err
}
