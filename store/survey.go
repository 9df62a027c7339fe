package store

import (
	"hash/maphash"
	"math/bits"
	"sync/atomic"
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
	return &filter{words: make([]atomic.Uint64, min(4*keys, maxBytes)/8+1), keys: keys}
}

// filterGrowth is how many times its original number of keys a filter may hold. About 2% of the
// absent keys then pass it.
const filterGrowth = 3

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
	return keys > filterGrowth*c.filter.keys || c.deleted >= max(least, keys/4)
}

// absentLocked reports whether key is known to have no row.
func (x *index) absentLocked(key []byte) bool {
	return x.mu.census.filter.lacks(maphash.Bytes(x.mu.seed, key))
}

// survey is a walk over all keys, which the janitor takes in steps. It fills a new filter, and finds
// the gaps before a reader has to.
type survey struct {
	x      *index
	filter *filter
	rest   span
	rows   int
}

// beginSurvey returns a new survey, or nil if none is due.
func (x *index) beginSurvey() (*survey, error) {
	x.mu.RLock()
	c, waiting := x.mu.census, len(x.mu.changed)
	x.mu.RUnlock()
	if !c.due(x.sizes.changed) {
		return nil, nil
	}
	if c.filter == nil { // c.rows also counts the history
		bytes, err := x.db.EstimateDiskUsage([]byte(allKeys.lower), []byte(allKeys.upper))
		if err != nil {
			return nil, asCorrupt(err)
		}
		c.rows = min(c.rows, int(bytes/8)+waiting)
	}
	f := newFilter(max(c.rows+c.created, x.sizes.changed), x.sizes.filter)
	x.changeCensus(func(c *census) { c.next, c.created, c.deleted = f, 0, 0 })
	return &survey{x: x, filter: f, rest: allKeys}, nil
}

// step visits the next keys. After an error, the survey must not continue.
func (s *survey) step() (more bool, err error) {
	x, left := s.x, 4*s.x.sizes.changed
	for key := range (source{x: x}).versions(course{span: s.rest}, &err) {
		if left--; left < 0 {
			s.rest.lower = allKeys.lower + string(key)
			break
		}
		s.filter.add(maphash.Bytes(x.mu.seed, key))
		s.rows++
	}
	switch {
	case err != nil:
		x.changeCensus(func(c *census) { *c = census{} })
	case left >= 0:
		x.changeCensus(func(c *census) { c.filter, c.next, c.rows = s.filter, nil, s.rows })
	}
	return err == nil && left < 0, err
}

// changeCensus calls fn, and then gives the memory what the filters leave.
func (x *index) changeCensus(fn func(*census)) {
	x.mu.Lock()
	defer x.mu.Unlock()
	c := &x.mu.census
	fn(c)
	x.mu.limit = (x.sizes.memory - c.filter.size() - c.next.size()) / 2
}
