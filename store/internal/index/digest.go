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

// Digest is an in-memory index of the keys that were changed in a range of consecutive revisions.
// With it, a watch that catches up finds the changes to its own keys without reading the others. It
// is immutable.
type Digest struct {
	after, through uint64  // it covers the revisions in (after, through]
	data           []byte  // the concatenated Pebble keys of the changes, in revision order
	keyEnds        []int32 // the offset in data at which each key ends
	byKey          []int32 // the positions of the changes, sorted by user key
}

// Through returns the last revision that d covers.
func (d *Digest) Through() uint64 { return d.through }

// KeyBytes returns the total size of the Pebble keys in the digest.
func (d *Digest) KeyBytes() int { return len(d.data) }

// Size returns how much memory d takes up.
func (d *Digest) Size() int { return cap(d.data) + 4*(cap(d.keyEnds)+cap(d.byKey)) }

// Row returns the Pebble key of the digest's i-th change, which consists of the revision and the
// user key.
func (d *Digest) Row(i int32) []byte {
	if i == 0 {
		return d.data[:d.keyEnds[0]]
	}
	return d.data[d.keyEnds[i-1]:d.keyEnds[i]]
}

func (d *Digest) key(i int32) []byte { return d.Row(i)[row.NumberKeyLen:] }

// Matches returns the positions of the changes whose user key is in s and whose revision is higher
// than after, in revision order.
func (d *Digest) Matches(s row.Span, after uint64) (found []int32) {
	lower := row.NumberKey(row.SpaceChange, after+1)
	first := int32(sort.Search(len(d.keyEnds), func(i int) bool { return bytes.Compare(d.Row(int32(i)), lower) >= 0 }))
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

// maxDigestBytes is the total size of keys at which a digest ends early. It limits the work of
// building one digest, and not the size of the cache.
const maxDigestBytes = 256 << 10

// readDigest builds a digest of the revisions from after+1 up to at most through. It stops at the
// end of a revision once it has enough changes.
func readDigest(r pebble.Reader, after, through uint64, enough int) (_ *Digest, err error) {
	d, last := &Digest{after: after, through: through}, after
	for k := range row.Keys(r, row.NumberKey(row.SpaceChange, after+1), row.NumberKey(row.SpaceChange, through+1), &err) {
		rev, _, err := row.SplitNumberKey(k)
		if err != nil {
			return nil, err
		}
		if rev != last && (len(d.keyEnds) >= enough || len(d.data) >= maxDigestBytes) {
			d.through = rev - 1
			break
		}
		d.data, last = append(d.data, k...), rev
		d.byKey, d.keyEnds = append(d.byKey, int32(len(d.keyEnds))), append(d.keyEnds, int32(len(d.data)))
	}
	slices.SortFunc(d.byKey, func(a, b int32) int { return bytes.Compare(d.key(a), d.key(b)) })
	return d, err
}

// digests is a cache of Digest values, so that watches that catch up at the same time read the
// history only once.
type digests struct {
	// building is held while a digest is built. Watches that need the same digest wait for it,
	// which also keeps them at nearby revisions.
	building wait.Lock

	mu         sync.Mutex
	list       []*Digest // sorted by revision, and without overlaps
	byAge      []*Digest // the same digests in the order of eviction
	bytes      int
	extraBytes int // by how much the cache may temporarily exceed its limit; see add
}

// OversizeDigestTTL is how long the cache of digests may exceed its limit to hold a very large
// revision. A watch that comes later reads that revision once more, which takes a small fraction of
// this time.
const OversizeDigestTTL = 10 * time.Second

// find returns the cached digest that covers revision after+1. If there is none, it returns the
// highest revision that a new digest may cover without overlapping a cached one.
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

// add caches a digest, and evicts the oldest ones until all fit into limit. A digest contains whole
// revisions, so it may be too large for that. The cache then grows by twice the digest's size for a
// while. Otherwise each watch would read the whole revision to find its own changes.
func (c *digests) add(d *Digest, limit int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.list = slices.Insert(c.list, c.position(d), d)
	c.byAge = append(c.byAge, d)
	c.bytes += d.Size()
	if d.Size() > limit/2 {
		if c.extraBytes == 0 {
			time.AfterFunc(OversizeDigestTTL, func() {
				c.mu.Lock()
				defer c.mu.Unlock()
				c.extraBytes = 0
				c.trimLocked(limit)
			})
		}
		c.extraBytes = max(c.extraBytes, 2*d.Size())
	}
	c.trimLocked(limit + c.extraBytes)
}

func (c *digests) position(d *Digest) int {
	i, _ := slices.BinarySearchFunc(c.list, d, func(a, b *Digest) int { return cmp.Compare(a.after, b.after) })
	return i
}

func (c *digests) trimLocked(limit int) {
	for c.bytes > limit {
		i := c.position(c.byAge[0])
		c.list, c.bytes = slices.Delete(c.list, i, i+1), c.bytes-c.byAge[0].Size()
		c.byAge[0], c.byAge = nil, c.byAge[1:]
	}
}

// Digest returns a digest that covers revision after+1, from the cache or by reading snap. A cached
// one may extend beyond newest. snap must contain all changes from after+1 to newest.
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
	if d, err = readDigest(snap, after, min(through, newest), x.sizes.digestChanges); err != nil {
		return nil, err
	}
	x.visits.Add(int64(len(d.keyEnds)))
	if len(d.keyEnds) >= x.sizes.digestChanges/32 || len(d.data) >= maxDigestBytes { // a smaller digest is cheap to build again
		c.add(d, x.sizes.digests)
	}
	return d, nil
}

// DigestLimit returns how many bytes the cache of digests usually holds at most.
func (x *Index) DigestLimit() int { return x.sizes.digests }
