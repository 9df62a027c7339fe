package index

import (
	"context"
	"errors"
	"math/bits"
	"sync/atomic"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// filter is a Bloom filter of the keys that have a row or are waiting for one. It spares a new key
// the search through all levels of Pebble. All bits of a key are in one word, so that a lookup waits
// for main memory only once.
type filter struct {
	words []atomic.Uint64
	keys  int // how many keys it was made for
}

// newFilter returns a filter with 4 bytes for each key, and so has room for filterGrowth times as many.
func newFilter(keys, maxBytes int) *filter {
	return &filter{words: make([]atomic.Uint64, filterBytes(keys, maxBytes)/8+1), keys: keys}
}

func filterBytes(keys, maxBytes int) int { return min(4*keys, maxBytes) }

// filterGrowth is how many times its original number of keys a filter may hold. About 2% of the
// absent keys then pass it.
const filterGrowth = 3

// filterHash is FNV-1a, with its bits mixed. It must be the same in every process, because of the memo.
func filterHash[K []byte | string](key K) uint64 {
	h := uint64(0xcbf29ce484222325)
	for i := range len(key) {
		h = (h ^ uint64(key[i])) * 0x100000001b3
	}
	high, low := bits.Mul64(h, 0x9e3779b97f4a7c15)
	return high ^ low
}

func (f *filter) bits(hash uint64) (*atomic.Uint64, uint64) {
	at, _ := bits.Mul64(hash, uint64(len(f.words)))
	return &f.words[at], 1<<(hash&63) | 1<<(hash>>6&63) | 1<<(hash>>12&63) | 1<<(hash>>18&63) | 1<<(hash>>24&63)
}

func (f *filter) add(hash uint64) {
	if f != nil {
		word, bits := f.bits(hash)
		word.Or(bits)
	}
}

func (f *filter) lacks(hash uint64) bool {
	if f == nil {
		return false
	}
	word, bits := f.bits(hash)
	return word.Load()&bits != bits
}

func (f *filter) size() int {
	if f == nil {
		return 0
	}
	return 8 * len(f.words)
}

// census is what the index knows about all its keys. A survey renews it.
type census struct {
	filter *filter // nil before the first survey has ended
	next   *filter // what the survey in progress is filling; nil if there is none
	// rows is the number of keys that the last survey found, or an upper bound. The others count the
	// changes since it began.
	rows, created, deleted int
	// exact is true if no row has been removed since the last survey began. A new filter would have the same keys.
	exact bool

	// These compare the census with the memo: the keys in that, the changes since, and whether the filter is another.
	saved, unsaved int
	renewed        bool
}

func (c *census) create(hash uint64) {
	c.created++
	c.filter.add(hash)
	c.next.add(hash)
}

// due reports whether a survey should begin. The changes since the last one are then a fixed share of
// all keys, so surveys cost each change only a few steps. Fewer than least keys are not worth one.
func (c *census) due(least int) bool {
	keys := c.rows + c.created
	if c.filter == nil {
		return keys >= least
	}
	return c.crowded() || c.deleted >= max(least, keys/4)
}

// crowded reports whether the filter holds too many keys.
func (c *census) crowded() bool { return c.rows+c.created > filterGrowth*c.filter.keys }

// absentLocked reports whether key is known to have no row.
func (x *Index) absentLocked(key []byte) bool {
	return x.mu.census.filter.lacks(filterHash(key))
}

// SurveyDue reports whether Survey should be called.
func (x *Index) SurveyDue() bool {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.mu.census.due(x.sizes.changed)
}

// Survey walks over all keys, to find gaps and to renew the filter. It uses a third of a processor. It calls check
// often, and ends if that returns an error or ctx is done. Calls must not overlap.
func (x *Index) Survey(ctx context.Context, check func() error) error {
	p := newPacer(ctx)
	return x.survey(func() error {
		if err := check(); err != nil {
			return err
		}
		return p.rest()
	})
}

// survey does the work of Survey. It finds the gaps before a reader has to, and fills a new filter unless the old one is as
// good. It calls rest often, and ends if that returns an error. After a failed read, the index has no filter. Calls must not overlap.
func (x *Index) survey(rest func() error) error {
	var keep bool
	x.changeCensus(func(c *census) { keep = c.exact && c.filter != nil && !c.crowded() })
	if keep {
		return x.findGaps(rest)
	}
	keys, err := x.estimateKeys()
	f, rows := newFilter(max(keys, x.sizes.changed), x.sizes.filter), 0
	var before census
	x.changeCensus(func(c *census) { before, c.next, c.created, c.deleted, c.exact = *c, f, 0, 0, true })
	if err == nil {
		err = x.walkAll(0, rest, func(key []byte) {
			f.add(filterHash(key))
			rows++
		})
	}
	x.changeCensus(func(c *census) {
		switch c.next = nil; {
		case err == nil:
			c.filter, c.rows, c.renewed = f, rows, true
		case errors.Is(err, kv.ErrClosed): // the survey is still due, also after a restart
			c.created, c.deleted, c.exact = c.created+before.created, c.deleted+before.deleted, false
		default:
			*c = census{}
		}
	})
	return err
}

// findGaps is a survey that keeps the filter. So it can jump over the gaps that are known, instead of reading their
// rows again and pushing other blocks out of Pebble's cache.
func (x *Index) findGaps(rest func() error) error {
	x.mu.RLock()
	rev, deleted := uint64(x.mu.state.Revision), x.mu.census.deleted
	x.mu.RUnlock()
	err := x.walkAll(rev, rest, func([]byte) {})
	if !errors.Is(err, kv.ErrClosed) { // otherwise the survey is still due after a restart
		x.changeCensus(func(c *census) { c.deleted -= deleted })
	}
	return err
}

// walkAll calls fn with each key that has a row, except in gaps that Course.After allows it to jump over.
func (x *Index) walkAll(after uint64, rest func() error, fn func(key []byte)) (err error) {
	rows := 0
	for left := row.AllKeys; err == nil && !left.Empty(); {
		part := left
		left = row.Span{}
		for key := range (Source{x: x}).Versions(Course{Span: part, After: after, withDeleted: true}, &err) {
			fn(key)
			if rows++; rows%x.sizes.step == 0 {
				if err = rest(); err != nil {
					break
				}
			}
			if rows%(x.sizes.step*x.sizes.changed) == 0 { // a walk keeps old files alive, so begin a new one
				left = row.Span{Lower: row.AllKeys.Lower + string(key) + "\x00", Upper: row.AllKeys.Upper}
				break
			}
		}
	}
	return err
}

// estimateKeys returns about how many keys have rows or are waiting for one.
func (x *Index) estimateKeys() (int, error) {
	x.mu.RLock()
	c, waiting := x.mu.census, len(x.mu.changed)
	x.mu.RUnlock()
	if c.filter != nil {
		return c.rows + c.created, nil
	}
	bytes, err := x.db.EstimateDiskUsage([]byte(row.AllKeys.Lower), []byte(row.AllKeys.Upper))
	return min(c.rows, int(bytes/8)+waiting) + c.created, row.AsCorrupt(err) // c.rows also counts the history
}

// changeCensus calls fn, and then gives the memory what the filters leave.
func (x *Index) changeCensus(fn func(*census)) {
	x.mu.Lock()
	defer x.mu.Unlock()
	fn(&x.mu.census)
	x.shareMemoryLocked()
}

// emptied describes the deletions since explore last ran.
type emptied struct {
	first, last string // keys
	count       int
}

func (e *emptied) add(key string) {
	if e.count++; e.count == 1 {
		e.first, e.last = key, key
	}
	e.first, e.last = min(e.first, key), max(e.last, key)
}

// Explore looks for a gap where many keys have just been deleted, without waiting for a survey. It gives
// up if it finds live keys there instead.
func (x *Index) Explore() (err error) {
	x.mu.Lock()
	e, rev := x.mu.emptied, x.mu.state.Revision
	if e.count >= x.sizes.changed {
		x.mu.emptied = emptied{}
	}
	x.mu.Unlock()
	if e.count < x.sizes.changed {
		return nil
	}
	live := 0
	for _, v := range (Source{x: x}).Versions(Course{Span: row.SpanOf(e.first, e.last+"\x00", false), After: uint64(rev)}, &err) {
		if v.Live() {
			if live++; live > x.sizes.step {
				break
			}
		}
	}
	return err
}
