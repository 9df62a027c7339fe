package index

import (
	"encoding/binary"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/replkv/replkv/store/internal/row"
)

// memoLag returns how many changes may follow a memo of so many keys. Reading them takes a start about as long as reading
// the memo, and the memos cost each change a few bytes.
func (z *sizes) memoLag(keys int) int { return max(8*z.most, keys/8) }

// MemoDue reports whether the memo should be saved. With few keys, a survey is quick enough.
func (x *Index) MemoDue() bool {
	x.mu.RLock()
	defer x.mu.RUnlock()
	c := &x.mu.census
	keys := c.rows + c.created
	return c.filter != nil && max(keys, c.saved) >= x.sizes.most && (c.renewed || c.unsaved >= x.sizes.memoLag(keys))
}

// AppendMemo appends the filter to b, and the gaps if asked to. ok is false if there is no filter. It must not overlap with Survey.
func (x *Index) AppendMemo(b []byte, gaps bool) (_ []byte, ok bool) {
	x.mu.Lock()
	c, rev := &x.mu.census, x.mu.state.Revision
	c.saved, c.unsaved, c.renewed = c.rows+c.created, 0, false
	saved := *c
	x.mu.Unlock()
	if saved.filter == nil {
		return b, false
	}
	b = saved.append(binary.AppendUvarint(b, uint64(rev))) // keys that are added meanwhile do no harm
	if gaps {
		x.mu.RLock()
		defer x.mu.RUnlock()
		b = x.mu.gaps.append(b)
	}
	return b, true
}

// MaxMemoBytes returns about how much AppendMemo appends at most.
func (x *Index) MaxMemoBytes() int { return x.sizes.filter + x.sizes.gaps }

// LoadMemo restores what AppendMemo has saved for this state or an earlier one, and the gaps if asked to. It must precede
// all other use of the index. It returns false for a body that is invalid, too old or ahead of the state, or whose filter
// is too large or much smaller than a survey would make it.
func (x *Index) LoadMemo(body []byte, gaps bool) bool {
	r := row.Reader{Rest: body}
	rev, c, found := r.Uvarint(), readCensus(&r), readGaps(&r)
	c.saved = c.rows + c.created
	size := c.filter.size()
	if r.Short || size > x.sizes.filter+8 || size < filterBytes(c.filter.keys, x.sizes.filter)/2 || rev > uint64(x.mu.state.Revision) || x.catchUp(&c, rev) != nil {
		return false
	}
	x.changeCensus(func(to *census) {
		if *to = c; gaps {
			for _, g := range found {
				x.mu.gaps.insert(g)
			}
		}
	})
	return true
}

var errMemoTooOld = errors.New("too many changes follow the memo")

// catchUp adds the keys that have changed after revision rev to c. A key with a row has its newest change, or is listed
// as deleted. catchUp reads no files of values.
func (x *Index) catchUp(c *census, rev uint64) (err error) {
	most := 4 * x.sizes.memoLag(c.saved) // there is no memo while a survey runs
	spans := [][2][]byte{{row.NumberKey(row.SpaceChange, rev+1), {row.SpaceChange + 1}}, {row.NumberKey(row.SpaceDeleted, rev+1), {row.SpaceDeleted + 1}}}
	l := x.layout.Load()
	for _, run := range append([]row.Run{l.Merge}, l.Runs...) {
		if lower, upper := run.ID.Bounds(); run.Next > rev+1 { // some of its changes may be older, which does no harm
			spans = append(spans, [2][]byte{lower, upper})
		}
	}
	for _, span := range spans {
		for k := range row.Keys(x.db, span[0], span[1], &err) {
			if hash := filterHash(k[min(len(k), row.NumberKeyLen):]); c.filter.lacks(hash) {
				c.create(hash)
			}
			if k[0] == row.SpaceDeleted {
				c.deleted++
			} else {
				c.unsaved++
			}
			if c.unsaved > most {
				return errMemoTooOld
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

func readCensus(r *row.Reader) census {
	c := census{rows: int(r.Uvarint()), created: int(r.Uvarint()), deleted: int(r.Uvarint()), filter: &filter{keys: int(r.Uvarint())}}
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
		for _, n := range [...]uint64{g.since, uint64(g.low), uint64(g.high)} {
			b = binary.AppendUvarint(b, n)
		}
	})
	return b
}

func readGaps(r *row.Reader) (list []gap) {
	for len(r.Rest) > 0 {
		g := gap{Span: row.Span{Lower: string(r.Bytes()), Upper: string(r.Bytes())}, since: r.Uvarint(), low: int(r.Uvarint()), high: int(r.Uvarint())}
		r.Short = r.Short || g.Lower < row.AllKeys.Lower || g.Empty() || len(list) > 0 && g.Lower < list[len(list)-1].Upper
		list = append(list, g)
	}
	return list
}
