package store

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"sync/atomic"

	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/internal/row"
)

// The memo is a file in which Close saves the filter and the gaps, so that Open needs no survey. It is
// ignored unless it is intact and belongs to exactly the state that was opened.
const memoName = "memo"

// memoHead returns the beginning of the memo for a state of e.
func (s *Store) memoHead(e *database, st State) []byte {
	return row.AppendBytes(row.AppendBytes([]byte("replkvM1"), []byte(s.opts.FS.PathBase(e.Dir))), st.append(nil))
}

// saveMemo writes the memo of an engine that no longer changes. A failure only costs a survey.
func (s *Store) saveMemo(e *database) {
	x := e.index
	x.mu.RLock()
	c, b := x.mu.census, s.memoHead(e, x.mu.state)
	if c.filter != nil {
		b = x.mu.gaps.append(c.append(b))
	}
	x.mu.RUnlock()
	if c.filter == nil || e.damage.Load() != nil {
		return
	}
	b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
	if err := disk.WriteFile(s.opts.FS, s.opts.FS.PathJoin(s.dir, memoName), b); err != nil {
		s.opts.Logger.Warn("state: could not save the filter of the keys; the next start will rebuild it", "error", err)
	}
}

// loadMemo gives a new index what the memo has for it.
func (s *Store) loadMemo(e *database) {
	x := e.index
	b, err := disk.ReadFile(s.opts.FS, s.opts.FS.PathJoin(s.dir, memoName), int64(x.sizes.filter+x.sizes.gaps+1<<10))
	end := len(b) - 4
	if err != nil || end < 0 || binary.LittleEndian.Uint32(b[end:]) != crc32.Checksum(b[:end], castagnoli) {
		return
	}
	body, ok := bytes.CutPrefix(b[:end], s.memoHead(e, x.mu.state))
	if !ok {
		return
	}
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
