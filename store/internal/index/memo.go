package index

import (
	"encoding/binary"
	"sync/atomic"

	"github.com/replkv/replkv/store/internal/row"
)

// AppendMemo appends the filter and the gaps to b. ok is false if there is no filter.
func (x *Index) AppendMemo(b []byte) (_ []byte, ok bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	if x.mu.census.filter == nil {
		return b, false
	}
	return x.mu.gaps.append(x.mu.census.append(b)), true
}

// MaxMemoBytes returns about how much AppendMemo appends at most.
func (x *Index) MaxMemoBytes() int { return x.sizes.filter + x.sizes.gaps }

// LoadMemo restores what AppendMemo has saved for the same state. It ignores a body that is invalid or too large.
func (x *Index) LoadMemo(body []byte) {
	r := row.Reader{Rest: body}
	c, found := readCensus(&r), readGaps(&r)
	if r.Short || c.filter.size() > x.sizes.filter+8 {
		return
	}
	x.changeCensus(func(to *census) {
		*to = c
		for _, g := range found {
			x.mu.gaps.insert(g)
		}
	})
}

func (c *census) append(b []byte) []byte {
	for _, n := range [...]int{c.rows, c.created, c.deleted, c.filter.keys, c.filter.size()} {
		b = binary.AppendUvarint(b, uint64(n))
	}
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
