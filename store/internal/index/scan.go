package index

import (
	"bytes"
	"cmp"
	"errors"
	"iter"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/store/internal/row"
)

// Course contains the options of a range scan over the index: its range of keys, its direction, and
// which deleted keys it must return.
type Course struct {
	row.Span
	Reverse bool
	// After allows the scan to omit keys that were deleted at or before this revision. If it is 0,
	// the scan visits every index row.
	After uint64
	// withDeleted makes the scan return deleted keys too, except in the cached empty ranges that it
	// skips. So the caller can pause within a long series of deleted keys.
	withDeleted bool
	// Stepped, if set, is called for each index row that the scan reads, even if its key is
	// omitted.
	Stepped func()
}

// Versions returns the keys in the range of c, in order, with their newest versions. Each key and
// version is valid only until the next iteration, and must not be modified. A key that changes
// during the scan may appear with either version. If an error occurs, Versions stores it in err and
// ends.
func (s Source) Versions(c Course, err *error) iter.Seq2[[]byte, *row.Version] {
	return func(yield func([]byte, *row.Version) bool) {
		if c.Empty() {
			return
		}
		w := indexScan{Source: s, Course: c, err: err}
		if *err = w.open(); *err != nil {
			return
		}
		defer w.close()
		Merge(w.rows, w.waiting, c.Reverse, err)(yield)
	}
}

// Merge overlays newer versions, which are sorted by key, on the versions that the range scan walk
// yields. It ends if that scan has stored an error in err.
func Merge(walk iter.Seq2[[]byte, *row.Version], newer []row.KeyVersion, reverse bool, err *error) iter.Seq2[[]byte, *row.Version] {
	if len(newer) == 0 {
		return walk
	}
	return func(yield func([]byte, *row.Version) bool) {
		at, step := 0, 1
		if reverse {
			at, step = len(newer)-1, -1
		}
		for key, v := range walk {
			for ; at >= 0 && at < len(newer); at += step {
				n := &newer[at]
				order := step * bytes.Compare(n.Key, key)
				if order > 0 {
					break
				}
				if order == 0 {
					v = &n.Version
				} else if !yield(n.Key, &n.Version) {
					return
				}
			}
			if !yield(key, v) {
				return
			}
		}
		for ; *err == nil && at >= 0 && at < len(newer) && yield(newer[at].Key, &newer[at].Version); at += step {
		}
	}
}

// indexScan is the state of one range scan over the index rows. It skips the key ranges that are
// cached as empty (gaps), and adds those that it finds to that cache.
type indexScan struct {
	Source
	Course
	err *error

	it           *pebble.Iterator
	steps        int              // how many internal steps the Pebble iterator has taken, including those over tombstones
	rowsSeen     int              // how many index rows it has found
	waiting      []row.KeyVersion // the keys in its range whose index rows were not yet written when it began, sorted
	createdSince *births          // the keys that have been created since it began

	candidate gapCandidate
	deleted   recentDeletions
}

func (w *indexScan) open() (err error) {
	if w.snap == nil {
		return w.x.beginScan(w)
	}
	w.it, err = w.snap.NewIter(nil)
	return row.AsCorrupt(err)
}

func (w *indexScan) close() {
	if *w.err == nil {
		w.finishCandidate()
	}
	if err := row.AsCorrupt(w.it.Close()); err != nil {
		// Join only if needed, because callers compare some errors with ==.
		*w.err = errors.Join(*w.err, err)
	}
	w.x.visits.Add(int64(w.steps))
}

// rows yields the keys in the scan's range whose index rows are in Pebble.
func (w *indexScan) rows(yield func([]byte, *row.Version) bool) {
	for rest := w.Span; !rest.Empty(); {
		g, ok := w.nextGap(rest)
		if !ok {
			w.visitRows(rest, yield)
			return
		}
		before, inside := row.Span{Lower: rest.Lower, Upper: g.Lower}, row.Span{Lower: max(g.Lower, rest.Lower), Upper: min(g.Upper, rest.Upper)}
		if w.Reverse {
			before, rest.Upper = row.Span{Lower: g.Upper, Upper: rest.Upper}, g.Lower
		} else {
			rest.Lower = g.Upper
		}
		seen := w.rowsSeen
		if !w.visitRows(before, yield) {
			return
		}
		// Extend the gap down to the scan's lower bound. That spares the next such scan a seek, and
		// a block of deleted keys. Keys are rarely created before the head of a queue, but often
		// after its tail, so a reverse scan does not do this.
		if !w.Reverse && before.Lower == w.Lower && !before.Empty() && w.rowsSeen == seen && len(w.waiting) == 0 {
			w.candidate.extend([]byte(before.Lower), []byte(before.Upper), 0, w.x.sizes.minGapSteps)
		}
		if !w.skipGap(&g, inside, yield) {
			return
		}
	}
}

func (w *indexScan) nextGap(rest row.Span) (gap, bool) {
	if w.snap != nil || w.After == 0 {
		return gap{}, false
	}
	w.x.mu.RLock()
	defer w.x.mu.RUnlock()
	return w.x.mu.gaps.first(rest, w.Reverse)
}

// visitRows iterates over each index row in s. It returns false if the scan must end.
func (w *indexScan) visitRows(s row.Span, yield func([]byte, *row.Version) bool) bool {
	if s.Empty() {
		return true
	}
	w.it.SetBounds([]byte(s.Lower), []byte(s.Upper))
	first, next := w.it.First, w.it.Next
	from, to := s.Lower, s.Upper
	if w.Reverse {
		first, next = w.it.Last, w.it.Prev
		from, to = s.Upper, s.Lower
	}
	var v row.Version
	behind := []byte(from) // the bound between the keys that have been visited and the rest
	var near []byte        // the bound of the current row that faces the visited keys
	for ok := first(); ok; ok = next() {
		b, err := w.it.ValueAndErr()
		if err == nil {
			v, err = row.DecodeNewest(b)
		}
		*w.err = row.AsCorrupt(err)
		if err != nil {
			return false
		}
		k := w.it.Key()
		w.rowsSeen++
		near = keyBoundary(near, k, w.Reverse)
		w.noteEmptyRange(behind, near)
		behind = keyBoundary(behind, k, !w.Reverse)
		if w.Stepped != nil {
			w.Stepped()
		}
		if v.Live() {
			w.finishCandidate()
		} else {
			w.candidate.extend(near, behind, v.Mod, 1)
		}
		if (v.Live() || v.Mod > w.After || w.withDeleted) && !yield(k[1:], &v) {
			return false
		}
	}
	if *w.err = row.AsCorrupt(w.it.Error()); *w.err != nil {
		return false
	}
	w.noteEmptyRange(behind, []byte(to))
	return true
}

// keyBoundary overwrites dst with the range bound just below the Pebble key row, or just above it.
func keyBoundary(dst, row []byte, above bool) []byte {
	dst = append(dst[:0], row...)
	if above {
		dst = append(dst, 0)
	}
	return dst
}

// noteEmptyRange records that Pebble has found no row between two bounds. The range is added to the
// candidate for a gap only if the iterator had to step over many tombstones in it. Other ranges are
// left out, so that appending to a queue does not split its gap.
func (w *indexScan) noteEmptyRange(from, to []byte) {
	stats := w.it.Stats()
	steps := stats.ForwardStepCount[pebble.InternalIterCall] + stats.ReverseStepCount[pebble.InternalIterCall]
	if hidden := steps - w.steps; hidden >= w.x.sizes.minGapSteps && !bytes.Equal(from, to) {
		w.candidate.extend(from, to, 0, hidden)
	}
	w.steps = steps
}

// skipGap advances the scan over inside, the part of the cached empty range g that lies in the
// scan's range. It still yields the keys there that were deleted after Course.After. It returns
// false if the scan must end.
func (w *indexScan) skipGap(g *gap, inside row.Span, yield func([]byte, *row.Version) bool) bool {
	var keys []string
	if g.lastChange > w.After {
		var ok bool
		if keys, ok, *w.err = w.deleted.in(w.x.db, inside, w.Course, g); *w.err != nil || !ok {
			return *w.err == nil && w.visitRows(inside, yield)
		}
	}
	near, far := g.Lower, g.Upper
	cost := 0
	if w.Reverse {
		near, far = far, near
	}
	if w.candidate.knownWeight > 0 {
		cost = w.x.sizes.minGapSteps / 4 // the cost of a seek, which merging the two gaps would save
	}
	w.candidate.extend([]byte(near), []byte(far), g.lastChange, cost)
	w.candidate.knownWeight += 1 + g.weight()
	for i := range keys {
		if w.Reverse {
			i = len(keys) - 1 - i
		}
		key := []byte(keys[i])
		var v row.Version
		if v, *w.err = w.Newest(key); *w.err != nil || (v.Mod != 0 && !yield(key, &v)) {
			return false
		}
	}
	return true
}

// gapCandidate is the range of keys that a scan has passed since the last live key. It is cached as
// a gap if skipping it would save enough work.
type gapCandidate struct {
	near, far   []byte // where it begins and ends, in the direction of the scan; empty if there is no candidate
	lastChange  uint64
	wastedSteps int // the iterator steps that skipping the range would have saved
	knownWeight int // the total weight of the cached gaps that it contains
}

func (r *gapCandidate) extend(near, far []byte, since uint64, wasted int) {
	if len(r.near) == 0 {
		r.near = append(r.near, near...)
	}
	r.far = append(r.far[:0], far...)
	r.lastChange = max(r.lastChange, since)
	r.wastedSteps += wasted
}

// finishCandidate ends the scan's current range without live keys, and caches it as a gap if that
// saves enough work.
func (w *indexScan) finishCandidate() {
	r := w.candidate
	w.candidate = gapCandidate{near: r.near[:0], far: r.far[:0]}
	if r.wastedSteps < w.x.sizes.minGapSteps || w.snap != nil {
		return
	}
	g := gap{Span: row.Span{Lower: string(r.near), Upper: string(r.far)}, lastChange: r.lastChange, savedAtLower: r.wastedSteps + r.knownWeight}
	if w.Reverse {
		g.Lower, g.Upper = g.Upper, g.Lower
	}
	var createdKeys []string // live keys in the range whose index rows were not yet written
	for i := range w.waiting {
		if k := &w.waiting[i]; g.Has(k.Key) && k.Live() {
			createdKeys = append(createdKeys, string(k.Key))
		} else if g.Has(k.Key) {
			g.lastChange = max(g.lastChange, k.Mod)
		}
	}
	w.x.addGap(g, createdKeys, w.createdSince, 8*r.wastedSteps)
}

// addGap caches a key range as empty, except for createdKeys and the keys that have been created
// since the list node since. It does nothing if more than most keys have been created, so that it
// never takes longer than scanning the range did.
func (x *Index) addGap(g gap, createdKeys []string, since *births, maxCount int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.mu.births.before-since.before > maxCount {
		return
	}
	for b := since; b != nil; b = b.next {
		for _, key := range b.keys {
			if g.Has([]byte(key)) {
				createdKeys = append(createdKeys, key)
			}
		}
	}
	x.mu.gaps.add(g)
	for _, key := range createdKeys {
		x.mu.gaps.divide(key)
	}
	x.shareMemoryLocked()
}

// recentDeletions are the keys in a scan's range that were deleted after Course.After. They are the
// only keys in a cached empty range that the scan must visit. So a reader of a slightly older
// revision can skip such a range, too.
type recentDeletions struct {
	keys     []string // sorted
	through  uint64   // keys is complete up to this revision
	rowsRead int      // how many rows of row.SpaceDeleted have been read
	tooMany  bool
}

// in returns the recently deleted keys in inside, which is a part of the gap g. ok is false if
// finding them would take longer than scanning g.
func (d *recentDeletions) in(r pebble.Reader, inside row.Span, c Course, g *gap) (keys []string, ok bool, err error) {
	if !d.tooMany && d.through < g.lastChange {
		for k := range row.Keys(r, row.NumberKey(row.SpaceDeleted, max(d.through, c.After)+1), row.NumberKey(row.SpaceDeleted, g.lastChange+1), &err) {
			d.rowsRead++
			if d.rowsRead > 1024+g.weight()/8 {
				// The limit follows the cost of scanning g. The constant allows for gaps with zero
				// weight.
				d.tooMany = true
				break
			}
			if key := k[min(len(k), row.NumberKeyLen):]; c.Has(key) {
				d.keys = append(d.keys, string(key))
			}
		}
		slices.Sort(d.keys)
		d.keys, d.through = slices.Compact(d.keys), g.lastChange
	}
	from, _ := slices.BinarySearch(d.keys, inside.Lower[1:])
	n, _ := slices.BinarySearchFunc(d.keys[from:], inside, func(key string, s row.Span) int {
		return cmp.Compare(row.AllKeys.Lower+key, s.Upper)
	})
	return d.keys[from:][:n], !d.tooMany, err
}
