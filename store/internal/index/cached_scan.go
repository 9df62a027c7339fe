package index

import (
	"cmp"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// This file answers range scans from the memory alone.

// Page selects a part of a range. See store.Page.
type Page struct {
	Revision kv.Revision
	Limit    int
	MaxBytes int
	Reverse  bool
	KeysOnly bool
}

// CachedPage is a page of a range.
type CachedPage struct {
	Items    []kv.Item
	Revision kv.Revision // at which it was read
	More     bool        // whether the range may have more items
}

// maxIdleSteps limits how many empty ranges and newer keys a scan passes while the index is
// locked. The scan of the index rows that follows merges the empty ranges.
const maxIdleSteps = 64

// ScanCached returns a page of r without reading from the disk. ok is false if the answer is not in
// memory, has a value above maxValue bytes, or the revision is outside the history. The caller owns the items.
func (x *Index) ScanCached(r kv.Range, p Page, maxValue int) (_ CachedPage, ok bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	p.Revision = cmp.Or(p.Revision, x.mu.state.Revision)
	if !x.mu.state.has(p.Revision) {
		return CachedPage{}, false
	}
	if key, single := r.Single(); single {
		item, ok, err := x.getCachedLocked(key, uint64(p.Revision), p.KeysOnly, maxValue)
		if ok && err == nil {
			return CachedPage{Items: []kv.Item{item}, Revision: p.Revision}, true
		}
		if ok {
			return CachedPage{Revision: p.Revision}, true
		}
	}
	// Nothing is copied until the whole page is known to be there.
	refs, more, ok := x.mu.collect(make([]reference, 0, 128), row.SpanOf(r.Bounds()), p, maxValue)
	if !ok {
		return CachedPage{}, false
	}
	return CachedPage{Items: x.mu.items(refs, p.KeysOnly), Revision: p.Revision, More: more}, true
}

// collect appends the records of a page to the empty slice refs.
func (m *memory) collect(refs []reference, rest row.Span, p Page, maxValue int) (_ []reference, more, ok bool) {
	rev := uint64(p.Revision)
	var size, idleSteps int
	full := false
	for !rest.Empty() {
		c := m.rangeAt(rest, p.Reverse, rev)
		if c == nil || idleSteps > maxIdleSteps {
			return refs, true, full
		}
		keys := c.keys[m.below(c, rest.Lower):m.below(c, rest.Upper)]
		if len(keys) == 0 {
			idleSteps++
		}
		for i := range keys {
			if p.Reverse {
				i = len(keys) - 1 - i
			}
			ref, r := m.current(keys[i])
			switch {
			case r.mod() > rev && r.head().Create > rev: // the key did not exist before, because c has had no deletion since
				idleSteps++
				continue
			case full:
				return refs, true, true
			case r.mod() > rev, !p.KeysOnly && r.flags()&recordValued == 0:
				return nil, false, false
			}
			refs = append(refs, ref)
			size += len(r.key())
			if !p.KeysOnly {
				n := len(r.value())
				if n > maxValue {
					return nil, false, false
				}
				size += n
			}
			full = len(refs) == p.Limit || (p.MaxBytes > 0 && size >= p.MaxBytes)
		}
		if p.Reverse {
			rest.Upper = c.Lower
		} else {
			rest.Lower = c.Upper
		}
	}
	return refs, false, true
}

// rangeAt returns a range in which a scan of span at revision rev can begin, or nil. An empty range
// gives way to one that has keys or reaches further, because ranges of different generations are
// not merged.
func (m *memory) rangeAt(span row.Span, reverse bool, rev uint64) (found *cachedRange) {
	for _, set := range [...]*rangeSet{&m.young.ranges, &m.old.ranges} {
		c := set.atStart(span, reverse)
		switch {
		case c == nil || c.since > rev:
		case len(c.keys) > 0:
			return c
		case found == nil, reverse && c.Lower < found.Lower, !reverse && c.Upper > found.Upper:
			found = c
		}
	}
	return found
}

// current returns the newest record of the key that ref leads to.
func (m *memory) current(ref reference) (reference, record) {
	r := m.follow(ref)
	if r.flags()&recordReplaced == 0 {
		return ref, r
	}
	s := m.spot(r.key())
	return m.refer(s), s.record
}

// items copies records.
func (m *memory) items(refs []reference, keysOnly bool) []kv.Item {
	var copies row.Copier
	items := make([]kv.Item, len(refs))
	for i, ref := range refs {
		r := m.follow(ref)
		v := r.head()
		items[i] = v.Item(copies.Key(r.key(), len(refs)-i))
		if !keysOnly {
			items[i].Value = copies.Value(r.value(), len(refs)-i)
		}
	}
	return items
}
