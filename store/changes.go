package store

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/index"
	"github.com/replkv/replkv/store/internal/row"
)

// Wanted tells Changes what to do with a change.
type Wanted uint8

// IndexedChange describes a change that is passed to ChangesQuery.Want.
type IndexedChange struct {
	Revision kv.Revision
	Kind     kv.EventKind
	Key      []byte
}

// The values of Wanted.
const (
	Skip         Wanted = iota
	WantEvent           // return the event
	WantPrevious        // return the event with the previous item
)

// ChangesQuery selects the changes to read.
type ChangesQuery struct {
	After kv.Revision // start right after this revision
	// A page ends with the revision that reaches one of these limits: the number of events, their
	// total size, or the total size of all changes that were examined.
	MaxEvents, MaxBytes, MaxScanned int
	// Compacted includes history that has been compacted but not removed yet. It is meant for readers
	// that started before the compaction.
	Compacted bool
	// Want is called with each change in order, on the caller's goroutine. The key is valid only
	// during the call.
	Want func(c IndexedChange) Wanted
	// Keys, unless it is the zero Range, limits the query to these keys. Changes to other keys are not
	// passed to Want, and cost almost nothing if another query has passed them recently.
	Keys kv.Range
}

// ChangesPage is a section of the history.
type ChangesPage struct {
	Changes []kv.Change // complete revisions that have at least one wanted event
	Through kv.Revision // Changes contains every wanted change up to this revision
	Newest  kv.Revision // newest revision when the page was read
}

// Changes reads the history after a revision, in order. It returns only complete revisions. If
// changes after q.After may already have been removed, it returns *kv.CompactedError. If q.After is
// in the future, it returns kv.ErrFutureRevision. The two checks and the read all use the same Pebble
// snapshot. The caller owns the values.
//
// A page may exceed the query's limits by one revision, whose size is limited by the size of a log
// entry, the limits of DeleteRange, and kv.MaxPreviousBytes.
func (s *Store) Changes(q ChangesQuery) (page ChangesPage, err error) {
	e, err := s.acquire()
	if err != nil {
		return page, err
	}
	defer e.Release()
	defer s.notice(e, &err)
	if newest := s.State().Revision; q.After == newest {
		return ChangesPage{Through: newest, Newest: newest}, nil
	}
	// Take the snapshot first, and then read the compacted revision from it.
	snap := e.DB.NewSnapshot()
	defer e.ReleaseSnapshot(snap)
	st, err := loadState(snap)
	if err != nil {
		return page, err
	}
	first := st.Compacted // all changes after this revision still exist
	if q.Compacted {
		first = min(first, kv.Revision(e.Removing())) // must be loaded after taking the snapshot
	}
	switch {
	case q.After < first:
		return page, &kv.CompactedError{Revision: q.After + 1, Compacted: st.Compacted}
	case q.After > st.Revision:
		return page, fmt.Errorf("%w: requested changes after revision %d, but the newest is %d", kv.ErrFutureRevision, q.After, st.Revision)
	}
	r := changesReader{snap: snap, q: q, page: ChangesPage{Newest: st.Revision}}
	if keys := row.SpanOf(q.Keys.Bounds()); !q.Keys.IsZero() && keys != row.AllKeys {
		err = r.only(e.index, keys)
		return r.page, err
	}
	for k, b := range row.All(snap, row.NumberKey(row.SpaceChange, uint64(q.After)+1), []byte{row.SpaceChange + 1}, &err) {
		e.index.CountVisit()
		if full, err := r.change(k, b); full || err != nil {
			return r.page, err
		}
	}
	r.endRevision()
	r.page.Through = r.page.Newest
	return r.page, err
}

// changesReader reads one page.
type changesReader struct {
	snap *pebble.Snapshot
	q    ChangesQuery
	page ChangesPage

	events, bytes, scanned int
	last                   kv.Revision // revision of the newest change seen
	cur                    []subEvent  // events of the revision that is being read
	previous               int         // total bytes of the previous items in cur
}

// only reads the changes to some keys. A page covers a small part of what the cache of digests can hold, even
// if its digests were cached. Readers that take turns therefore stay together, and none of them drops a digest
// that the others still need.
func (r *changesReader) only(x *index.Index, keys row.Span) (err error) {
	r.page.Through = r.q.After
	changes := row.ChangeReader{From: r.snap}
	defer func() { err = errors.Join(err, row.AsCorrupt(changes.Close())) }()
	freeBytes := x.DigestLimit() / 4
	for at, newest := uint64(r.q.After), uint64(r.page.Newest); at < newest && freeBytes >= 0 && !r.full(); {
		d, err := x.Digest(r.snap, at, newest)
		if err != nil {
			return err
		}
		for _, i := range d.Matches(keys, at) {
			rev, key, _ := row.SplitNumberKey(d.Row(i))
			if rev > newest {
				break
			}
			x.CountVisit()
			b, err := changes.Row(rev, key)
			if err != nil {
				return err
			}
			if full, err := r.change(d.Row(i), b); full || err != nil {
				return err
			}
		}
		at = min(d.Through(), newest)
		r.scanned, freeBytes = r.scanned+d.KeyBytes(), freeBytes-d.Size()
		r.endRevision()
		r.last, r.page.Through = kv.Revision(at), kv.Revision(at)
	}
	return nil
}

// change adds a change to the page. It returns true if the page was already full.
func (r *changesReader) change(k, b []byte) (full bool, err error) {
	rev, key, err := row.SplitNumberKey(k)
	if err != nil {
		return false, err
	}
	v, value, err := row.DecodeVersion(b, rev)
	if err != nil {
		return false, err
	}
	c := IndexedChange{Revision: kv.Revision(rev), Kind: kv.EventPut, Key: key}
	if !v.Live() {
		c.Kind = kv.EventDelete
	}
	if c.Revision != r.last {
		r.endRevision()
		if r.full() {
			return true, nil
		}
		r.last = c.Revision
	}
	r.scanned += len(k) + len(b)
	want := r.q.Want(c)
	if want == Skip {
		return false, nil
	}
	ev := kv.Event{Kind: c.Kind, Item: v.Item(string(key))}
	if v.Live() {
		ev.Item.Value = row.Clone(value)
	}
	if want == WantPrevious && r.previous < kv.MaxPreviousBytes && v.Prev != 0 && !v.First() {
		ev.Prev, err = r.before(&v, key)
	}
	r.events++
	r.bytes += len(ev.Item.Key) + len(ev.Item.Value)
	r.cur = append(r.cur, subEvent{v.Sub, ev})
	return false, err
}

// subEvent is an event and its position within the revision.
type subEvent struct {
	sub uint64
	kv.Event
}

// before returns the item that change v replaced. That item still exists, because it is kept for as
// long as v is.
func (r *changesReader) before(v *row.Version, key []byte) (*kv.Item, error) {
	p, value, err := row.ReadChange(r.snap, v.Prev, key)
	if err != nil {
		return nil, err
	}
	item := p.Item(string(key))
	item.Value = value
	size := len(item.Key) + len(item.Value)
	r.previous += size
	r.bytes += size
	return &item, nil
}

// endRevision completes the current revision and adds it to the page if it has any wanted events.
func (r *changesReader) endRevision() {
	if len(r.cur) > 0 {
		// Within a revision, the rows are sorted by key, not by position.
		slices.SortFunc(r.cur, func(a, b subEvent) int { return cmp.Compare(a.sub, b.sub) })
		c := kv.Change{Revision: r.last, Events: make([]kv.Event, len(r.cur))}
		for i := range r.cur {
			c.Events[i] = r.cur[i].Event
		}
		r.page.Changes = append(r.page.Changes, c)
	}
	clear(r.cur)
	r.cur, r.previous = r.cur[:0], 0
	r.page.Through = max(r.page.Through, r.last)
}

func (r *changesReader) full() bool {
	return r.last > 0 && (r.events >= r.q.MaxEvents || r.bytes >= r.q.MaxBytes || r.scanned >= r.q.MaxScanned)
}
