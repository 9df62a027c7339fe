package index

import (
	"slices"
	"sync"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// This file adds what a range scan has read to the memory: versions, values, and the order of the
// keys. A page that is read for the first time gets only space that is plentiful, so that an export
// evicts nothing. A page that is read again is cached like a key that Get has read.

const (
	// A large page is cached in parts of these sizes, because the index is locked meanwhile.
	partItems = 2048
	partBytes = 1 << 20
	// maxUnlisted is how many other keys may have changed since a page's revision for its range to
	// be cached.
	maxUnlisted = 64
	// maxBirths is how many keys may be created during a scan, anywhere, for its range to be
	// cached.
	maxBirths = 16 << 10
)

// A Filler follows the scan of one page. A nil Filler caches nothing.
type Filler struct {
	x         *Index
	rotations int     // when the scan began
	limit     int     // memory.limit at that time
	births    *births // since then

	versions  []row.Version // the newest one of each item
	unlisted  []string      // keys that are not in the page, but have changed after its revision
	readBytes int           // what the values from the disk would take in memory
	refs      []reference   // a buffer
}

var fillers = sync.Pool{New: func() any { return new(Filler) }}

// Filler returns a Filler for a scan that begins after this call, or nil if the source is a
// snapshot.
func (s Source) Filler() *Filler {
	if s.snap != nil {
		return nil
	}
	f := fillers.Get().(*Filler)
	s.x.mu.RLock()
	defer s.x.mu.RUnlock()
	f.x = s.x
	f.rotations = s.x.mu.rotations
	f.limit = s.x.mu.limit
	f.births = s.x.mu.births
	return f
}

// Added notes the newest version of the page's next item.
func (f *Filler) Added(newest *row.Version) {
	if f != nil {
		f.versions = append(f.versions, *newest)
	}
}

// Skipped notes a key that does not exist at the page's revision, but has changed since.
func (f *Filler) Skipped(key []byte) {
	if f != nil && len(f.unlisted) <= maxUnlisted {
		f.unlisted = append(f.unlisted, string(key))
	}
}

// Loaded notes that the value of an item has come from the disk.
func (f *Filler) Loaded(item *kv.Item) {
	if f != nil {
		f.readBytes += recordBytes(item)
	}
}

func recordBytes(item *kv.Item) int {
	return recordHead + versionSpace + placeBytes + len(item.Key) + len(item.Value)
}

// Finish offers the page that the scan of span has found. f must not be used afterwards.
func (f *Filler) Finish(span row.Span, p Page, items []kv.Item, more bool) {
	if f == nil {
		return
	}
	if more {
		span = span.Through(items[len(items)-1].Key, p.Reverse)
	}
	if !span.Empty() {
		f.offer(span, p, items)
	}
	if len(f.versions) > partItems { // too large for the pool
		return
	}
	clear(f.versions)
	*f = Filler{versions: f.versions[:0], refs: f.refs[:0]}
	fillers.Put(f)
}

func (f *Filler) offer(span row.Span, p Page, items []kv.Item) {
	m := &f.x.mu
	if p.KeysOnly {
		for i := range items {
			f.Loaded(&items[i])
		}
	}
	again := f.x.recent.note(markOf(m.seed, span, p, items), f.readBytes, f.limit)
	switch {
	case again:
		m.Lock() // among busy readers, TryLock may never succeed
	case p.KeysOnly, len(items) == 0: // caching these costs about as much as reading them
		return
	case !m.TryLock():
		return
	}
	defer m.Unlock()
	versions := f.versions
	for n := partLen(items); n < len(items); n = partLen(items) {
		part := span.Through(items[n-1].Key, p.Reverse)
		if !f.addPart(part, p, items[:n], versions, again) {
			return
		}
		m.Unlock() // lets others in
		items = items[n:]
		versions = versions[n:]
		if p.Reverse {
			span.Upper = part.Lower
		} else {
			span.Lower = part.Upper
		}
		m.Lock()
	}
	f.addPart(span, p, items, versions, again)
}

// partLen returns how many of the first items are cached together.
func partLen(items []kv.Item) (n int) {
	for bytes := 0; n < min(len(items), partItems) && bytes < partBytes; n++ {
		bytes += len(items[n].Key) + len(items[n].Value)
	}
	return n
}

// addPart caches the items of a span, and their order. It reports whether the memory has taken all
// items.
func (f *Filler) addPart(span row.Span, p Page, items []kv.Item, versions []row.Version, again bool) bool {
	m := &f.x.mu
	c := cachedRange{Span: span, since: uint64(p.Revision), keys: f.refs[:0]}
	taken := f.addItems(&c, items, versions, again)
	if taken {
		if p.Reverse {
			slices.Reverse(c.keys)
		}
		if f.addUnlisted(&c) {
			m.addRange(c, again)
		}
	}
	f.refs = c.keys
	if m.full() {
		f.x.full()
	}
	return taken
}

// addItems caches the items, and appends to c those that are still live. It reports whether the
// memory has taken all.
func (f *Filler) addItems(c *cachedRange, items []kv.Item, versions []row.Version, again bool) bool {
	m := &f.x.mu
	for i := range items {
		if m.full() || (!again && !m.hasSpace()) {
			return false
		}
		item := &items[i]
		newest := &versions[i]
		var value []byte
		if newest.Mod == uint64(item.ModRevision) && m.keeps(item.Value) {
			value = item.Value
		}
		at := m.spot([]byte(item.Key))
		if at.record == nil || (value != nil && at.record.value() == nil) {
			at = f.x.readLocked(at, item.Key, newest, value, f.rotations)
		}
		if at.record == nil {
			return false
		}
		if at.record.mod() == uint64(item.ModRevision) || c.allowFor(at.record) {
			c.keys = append(c.keys, m.refer(at))
		}
	}
	return !m.full()
}

// addUnlisted inserts into c the keys that have been created after the page's revision. It reports
// whether it knows them all.
func (f *Filler) addUnlisted(c *cachedRange) bool {
	m := &f.x.mu
	if m.births.before-f.births.before > maxBirths {
		return false
	}
	for b := f.births; b != nil; b = b.next {
		for _, key := range b.keys {
			if c.Has([]byte(key)) {
				f.Skipped([]byte(key))
			}
		}
	}
	if len(f.unlisted) > maxUnlisted {
		return false
	}
	for _, key := range f.unlisted {
		if !c.Has([]byte(key)) { // the scan has looked beyond its page
			continue
		}
		at := m.spot([]byte(key))
		if at.record == nil {
			return false
		}
		if ref := m.refer(at); c.allowFor(at.record) && !slices.Contains(c.keys, ref) {
			c.keys = slices.Insert(c.keys, m.position(c, key), ref)
		}
	}
	return true
}

// allowFor raises c.since past any deletion of r's key, and reports whether that key is live.
func (c *cachedRange) allowFor(r record) (live bool) {
	v := r.head()
	if v.Live() {
		c.since = max(c.since, v.Create)
	} else {
		c.since = max(c.since, v.Mod)
	}
	return v.Live()
}
