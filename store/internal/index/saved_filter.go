package index

import (
	"encoding/binary"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/replkv/replkv/store/internal/row"
)

// maxUnsavedChanges returns after how many changes a Bloom filter of so many keys is saved again.
// At that limit, reading the newer changes takes a start about as long as reading the saved filter,
// and saving costs a few bytes for each change.
func (z *sizes) maxUnsavedChanges(keys int) int { return max(8*z.maxWaitingKeys, keys/8) }

// MemoDue reports whether the Bloom filter of all keys should be saved to disk. With few keys it
// never is, because rebuilding the filter is quick enough.
func (x *Index) MemoDue() bool {
	x.mu.RLock()
	defer x.mu.RUnlock()
	c := &x.mu.census
	keys := c.rows + c.created
	return c.filter != nil && max(keys, c.savedKeys) >= x.sizes.maxWaitingKeys && (c.filterReplaced || c.unsaved >= x.sizes.maxUnsavedChanges(keys))
}

// AppendSavedFilter appends an encoding of the Bloom filter to b, and of the cached empty key
// ranges if gaps is true. ok is false if there is no filter. It must not run concurrently with
// Survey.
func (x *Index) AppendSavedFilter(b []byte, gaps bool) (_ []byte, ok bool) {
	x.mu.Lock()
	c, rev := &x.mu.census, x.mu.state.Revision
	c.savedKeys = c.rows + c.created
	c.unsaved = 0
	c.filterReplaced = false
	saved := *c
	x.mu.Unlock()
	if saved.filter == nil {
		return b, false
	}
	b = saved.append(binary.AppendUvarint(b, uint64(rev))) // keys that are added to the filter during the encoding do no harm
	if gaps {
		x.mu.RLock()
		defer x.mu.RUnlock()
		b = x.mu.gaps.append(b)
	}
	return b, true
}

// MaxSavedFilterBytes returns the approximate upper limit of what AppendSavedFilter appends.
func (x *Index) MaxSavedFilterBytes() int { return x.sizes.filter + x.sizes.gaps }

// LoadSavedFilter restores the Bloom filter that AppendSavedFilter has encoded for this state or an
// earlier one, and the empty key ranges if gaps is true. It must precede all other use of the
// index. It returns false if body is invalid, too old or newer than the state, or if its filter is
// too large or much smaller than a rebuilt one would be.
func (x *Index) LoadSavedFilter(body []byte, gaps bool) bool {
	r := row.Reader{Rest: body}
	rev := r.Uvarint()
	c := readFilterState(&r)
	found := readGaps(&r)
	c.savedKeys = c.rows + c.created
	size := c.filter.size()
	if r.Short || size > x.sizes.filter+8 || size < filterBytes(c.filter.keys, x.sizes.filter)/2 || rev > uint64(x.mu.state.Revision) || x.addKeysChangedAfter(&c, rev) != nil {
		return false
	}
	x.changeCensus(func(to *census) {
		*to = c
		if gaps {
			for _, g := range found {
				x.mu.gaps.insert(g)
			}
		}
	})
	return true
}

// errSavedFilterTooOld means that so many changes are newer than a saved Bloom filter that it is
// not worth updating.
var errSavedFilterTooOld = errors.New("too many changes follow the memo")

// addKeysChangedAfter brings a loaded Bloom filter up to date, by adding the keys that have changed
// after revision rev. That finds all of them, because a key with an index row either still has its
// newest change, or is listed as deleted. It reads no value files.
func (x *Index) addKeysChangedAfter(c *census, rev uint64) (err error) {
	maxCount := 4 * x.sizes.maxUnsavedChanges(c.savedKeys) // allow more, because the filter is not saved while it is being rebuilt
	spans := [][2][]byte{{row.NumberKey(row.SpaceChange, rev+1), {row.SpaceChange + 1}}, {row.NumberKey(row.SpaceDeleted, rev+1), {row.SpaceDeleted + 1}}}
	l := x.layout.Load()
	for _, run := range append([]row.Run{l.Merge}, l.Runs...) {
		if lower, upper := run.ID.Bounds(); run.Next > rev+1 {
			// The run may also contain older changes. Adding their keys does no harm.
			spans = append(spans, [2][]byte{lower, upper})
		}
	}
	for _, span := range spans {
		for k := range row.Keys(x.db, span[0], span[1], &err) {
			if hash := filterHash(k[min(len(k), row.NumberKeyLen):]); c.filter.excludes(hash) {
				c.create(hash)
			}
			if k[0] == row.SpaceDeleted {
				c.deleted++
			} else {
				c.unsaved++
			}
			if c.unsaved > maxCount {
				return errSavedFilterTooOld
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *census) append(b []byte) []byte {
	for _, n := range [...]int{c.rows, c.created, c.deleted, c.filter.keys, c.filter.size()} {
		b = binary.AppendUvarint(b, uint64(n))
	}
	b = slices.Grow(b, c.filter.size()+4)
	for i := range c.filter.words {
		b = binary.LittleEndian.AppendUint64(b, c.filter.words[i].Load())
	}
	return b
}

func readFilterState(r *row.Reader) census {
	c := census{rows: int(r.Uvarint()), created: int(r.Uvarint()), deleted: int(r.Uvarint()), filter: &bloomFilter{keys: int(r.Uvarint())}}
	words := r.Bytes()
	c.filter.words = make([]atomic.Uint64, len(words)/8)
	for i := range c.filter.words {
		c.filter.words[i].Store(binary.LittleEndian.Uint64(words[8*i:]))
	}
	r.Short = r.Short || len(words) < 8
	return c
}

func (l *gaps) append(b []byte) []byte {
	l.tree.each(func(g *gap) {
		b = row.AppendBytes(row.AppendBytes(b, []byte(g.Lower)), []byte(g.Upper))
		for _, n := range [...]uint64{g.lastChange, uint64(g.savedAtLower), uint64(g.savedAtUpper)} {
			b = binary.AppendUvarint(b, n)
		}
	})
	return b
}

func readGaps(r *row.Reader) (list []gap) {
	for len(r.Rest) > 0 {
		g := gap{Span: row.Span{Lower: string(r.Bytes()), Upper: string(r.Bytes())}, lastChange: r.Uvarint(), savedAtLower: int(r.Uvarint()), savedAtUpper: int(r.Uvarint())}
		r.Short = r.Short || g.Lower < row.AllKeys.Lower || g.Empty() || (len(list) > 0 && g.Lower < list[len(list)-1].Upper)
		list = append(list, g)
	}
	return list
}
