package index

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/store/internal/row"
)

// Digest lists the keys that a run of whole revisions has changed. With it, a reader of the history finds the
// changes to its own keys without looking at the others. It never changes.
type Digest struct {
	after, through uint64  // it covers the revisions between these, without after
	data           []byte  // the keys of the rows in row.SpaceChange, in order
	ends           []int32 // where each of them ends in data
	byKey          []int32 // their positions, sorted by user key
}

// Through returns the last revision that d covers.
func (d *Digest) Through() uint64 { return d.through }

// KeyBytes returns the total size of the keys of its rows.
func (d *Digest) KeyBytes() int { return len(d.data) }

// Size returns how much memory d takes up.
func (d *Digest) Size() int { return cap(d.data) + 4*(cap(d.ends)+cap(d.byKey)) }

// Row returns the key of the i-th row.
func (d *Digest) Row(i int32) []byte {
	if i == 0 {
		return d.data[:d.ends[0]]
	}
	return d.data[d.ends[i-1]:d.ends[i]]
}

func (d *Digest) key(i int32) []byte { return d.Row(i)[row.NumberKeyLen:] }

// Matches returns the positions of the rows after a revision whose keys are in s, in order.
func (d *Digest) Matches(s row.Span, after uint64) (found []int32) {
	lower := row.NumberKey(row.SpaceChange, after+1)
	first := int32(sort.Search(len(d.ends), func(i int) bool { return bytes.Compare(d.Row(int32(i)), lower) >= 0 }))
	from := sort.Search(len(d.byKey), func(i int) bool { return string(d.key(d.byKey[i])) >= s.Lower[1:] })
	n := sort.Search(len(d.byKey)-from, func(i int) bool { return !s.Has(d.key(d.byKey[from+i])) })
	for _, i := range d.byKey[from:][:n] {
		if i >= first {
			found = append(found, i)
		}
	}
	slices.Sort(found)
	return found
}

// maxDigestBytes ends a digest of long keys early. It is the size of one step, and does not limit the cache.
const maxDigestBytes = 256 << 10

// readDigest reads the revisions from after+1 up to at most through, until it has enough changes.
func readDigest(r pebble.Reader, after, through uint64, enough int) (_ *Digest, err error) {
	d, last := &Digest{after: after, through: through}, after
	for k := range row.Keys(r, row.NumberKey(row.SpaceChange, after+1), row.NumberKey(row.SpaceChange, through+1), &err) {
		rev, _, err := row.SplitNumberKey(k)
		if err != nil {
			return nil, err
		}
		if rev != last && (len(d.ends) >= enough || len(d.data) >= maxDigestBytes) {
			d.through = rev - 1
			break
		}
		d.data, last = append(d.data, k...), rev
		d.byKey, d.ends = append(d.byKey, int32(len(d.ends))), append(d.ends, int32(len(d.data)))
	}
	slices.SortFunc(d.byKey, func(a, b int32) int { return bytes.Compare(d.key(a), d.key(b)) })
	return d, err
}

// digests caches digests, so that watches that catch up together read the history once.
type digests struct {
	// building is held while a digest is read. Readers that need the same one wait for it, which also
	// keeps them close together.
	building wait.Lock

	mu    sync.Mutex
	list  []*Digest // sorted, and without overlaps
	order []*Digest // oldest first
	bytes int
	extra int // room beyond the limit; see add
}

// ExtraTime is how long the cache may exceed its limit for a very large revision. Readers that take longer
// read that revision once more, which needs a small fraction of this time.
const ExtraTime = 10 * time.Second

// find returns the digest that covers the revision that follows after. If there is none, it returns
// the revision up to which a new one may extend.
func (c *digests) find(after uint64) (_ *Digest, through uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := sort.Search(len(c.list), func(i int) bool { return c.list[i].through > after })
	switch {
	case i == len(c.list):
		return nil, math.MaxUint64
	case c.list[i].after > after:
		return nil, c.list[i].after
	}
	return c.list[i], 0
}

// add adds a digest, and drops the oldest ones until all fit into limit. A digest contains whole revisions,
// so it may be too large for that. The cache then makes room for two of its size for a while. Otherwise each
// watch would read the whole revision to find its own changes.
func (c *digests) add(d *Digest, limit int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.list, c.order, c.bytes = slices.Insert(c.list, c.position(d), d), append(c.order, d), c.bytes+d.Size()
	if d.Size() > limit/2 {
		if c.extra == 0 {
			time.AfterFunc(ExtraTime, func() {
				c.mu.Lock()
				defer c.mu.Unlock()
				c.extra = 0
				c.trimLocked(limit)
			})
		}
		c.extra = max(c.extra, 2*d.Size())
	}
	c.trimLocked(limit + c.extra)
}

func (c *digests) position(d *Digest) int {
	i, _ := slices.BinarySearchFunc(c.list, d, func(a, b *Digest) int { return cmp.Compare(a.after, b.after) })
	return i
}

func (c *digests) trimLocked(limit int) {
	for c.bytes > limit {
		i := c.position(c.order[0])
		c.list, c.bytes = slices.Delete(c.list, i, i+1), c.bytes-c.order[0].Size()
		c.order[0], c.order = nil, c.order[1:]
	}
}

// Digest returns a digest that covers the revision that follows after, and may extend beyond newest.
// snap must contain all changes between the two.
func (x *Index) Digest(snap *pebble.Snapshot, after, newest uint64) (d *Digest, err error) {
	c := &x.digests
	if d, _ = c.find(after); d != nil {
		return d, nil
	}
	c.building.Lock()
	defer c.building.Unlock()
	d, through := c.find(after)
	if d != nil {
		return d, nil
	}
	if d, err = readDigest(snap, after, min(through, newest), x.sizes.digest); err != nil {
		return nil, err
	}
	x.visits.Add(int64(len(d.ends)))
	if len(d.ends) >= x.sizes.digest/32 || len(d.data) >= maxDigestBytes { // a smaller one is cheap to read again
		c.add(d, x.sizes.digests)
	}
	return d, nil
}

// DigestLimit returns how many bytes the cache of digests usually holds at most.
func (x *Index) DigestLimit() int { return x.sizes.digests }
