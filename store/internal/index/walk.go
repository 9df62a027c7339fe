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

// Course describes a walk over a span of keys.
type Course struct {
	row.Span
	Reverse bool
	// After allows the walk to leave out keys that were deleted at or before this revision. If it is
	// 0, the walk visits every row.
	After uint64
	// withDeleted makes the walk leave out only the keys in gaps, so that the caller can pause among deleted keys.
	withDeleted bool
	// Stepped, if set, is called for each row, also if its key is left out.
	Stepped func()
}

// Versions returns the keys in a span, in order, with their newest versions. They are valid only until
// the next one, and must not be changed. Keys that change meanwhile may appear with either version. If an error occurs,
// Versions stores it in err and ends.
func (s Source) Versions(c Course, err *error) iter.Seq2[[]byte, *row.Version] {
	return func(yield func([]byte, *row.Version) bool) {
		if c.Empty() {
			return
		}
		w := walk{Source: s, Course: c, err: err}
		if *err = w.open(); *err != nil {
			return
		}
		defer w.close()
		Merge(w.rows, w.waiting, c.Reverse, err)(yield)
	}
}

// Merge adds newer versions, which are sorted by key, to the versions of a walk. It ends if the walk
// has stored an error in err.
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

// walk reads the rows of a span. It jumps over the gaps that the index knows, and tells it of new ones.
type walk struct {
	Source
	Course
	err *error

	it      *pebble.Iterator
	steps   int              // how many steps Pebble has taken, including those over tombstones
	seen    int              // how many rows it has found
	waiting []row.KeyVersion // keys in the span whose rows had not been written when the walk began, sorted
	births  *births          // keys created since then

	run     run
	deleted deletions
}

func (w *walk) open() (err error) {
	if w.snap == nil {
		return w.x.begin(w)
	}
	w.it, err = w.snap.NewIter(nil)
	return row.AsCorrupt(err)
}

func (w *walk) close() {
	if *w.err == nil {
		w.endRun()
	}
	if err := row.AsCorrupt(w.it.Close()); err != nil { // callers compare some errors directly
		*w.err = errors.Join(*w.err, err)
	}
	w.x.visits.Add(int64(w.steps))
}

// rows yields the keys that have rows.
func (w *walk) rows(yield func([]byte, *row.Version) bool) {
	for rest := w.Span; !rest.Empty(); {
		g, ok := w.nextGap(rest)
		if !ok {
			w.cross(rest, yield)
			return
		}
		before, inside := row.Span{Lower: rest.Lower, Upper: g.Lower}, row.Span{Lower: max(g.Lower, rest.Lower), Upper: min(g.Upper, rest.Upper)}
		if w.Reverse {
			before, rest.Upper = row.Span{Lower: g.Upper, Upper: rest.Upper}, g.Lower
		} else {
			rest.Lower = g.Upper
		}
		seen := w.seen
		if !w.cross(before, yield) {
			return
		}
		// A gap that begins at the walk's lower bound spares the next such walk a seek, and a block of deleted keys. Keys
		// are rarely created before the head of a queue. They are after its tail, so a reverse walk does not do this.
		if !w.Reverse && before.Lower == w.Lower && !before.Empty() && w.seen == seen && len(w.waiting) == 0 {
			w.run.extend([]byte(before.Lower), []byte(before.Upper), 0, w.x.sizes.gap)
		}
		if !w.jump(&g, inside, yield) {
			return
		}
	}
}

func (w *walk) nextGap(rest row.Span) (gap, bool) {
	if w.snap != nil || w.After == 0 {
		return gap{}, false
	}
	w.x.mu.RLock()
	defer w.x.mu.RUnlock()
	return w.x.mu.gaps.first(rest, w.Reverse)
}

// cross visits each row in s. It returns false if the walk must end.
func (w *walk) cross(s row.Span, yield func([]byte, *row.Version) bool) bool {
	if s.Empty() {
		return true
	}
	w.it.SetBounds([]byte(s.Lower), []byte(s.Upper))
	first, next, from, to := w.it.First, w.it.Next, s.Lower, s.Upper
	if w.Reverse {
		first, next, from, to = w.it.Last, w.it.Prev, s.Upper, s.Lower
	}
	var v row.Version
	behind := []byte(from) // the boundary between what has been visited and the rest
	var near []byte        // the boundary of the current row on that side
	for ok := first(); ok; ok = next() {
		b, err := w.it.ValueAndErr()
		if err == nil {
			v, err = row.DecodeNewest(b)
		}
		if *w.err = row.AsCorrupt(err); err != nil {
			return false
		}
		k := w.it.Key()
		w.seen++
		near = boundary(near, k, w.Reverse)
		w.crossed(behind, near)
		behind = boundary(behind, k, !w.Reverse)
		if w.Stepped != nil {
			w.Stepped()
		}
		if v.Live() {
			w.endRun()
		} else {
			w.run.extend(near, behind, v.Mod, 1)
		}
		if (v.Live() || v.Mod > w.After || w.withDeleted) && !yield(k[1:], &v) {
			return false
		}
	}
	if *w.err = row.AsCorrupt(w.it.Error()); *w.err != nil {
		return false
	}
	w.crossed(behind, []byte(to))
	return true
}

// boundary overwrites dst with the bound just below a row, or just above it.
func boundary(dst, row []byte, above bool) []byte {
	if dst = append(dst[:0], row...); above {
		dst = append(dst, 0)
	}
	return dst
}

// crossed records that Pebble has found no row between two boundaries. They become part of the run if
// that took many steps. Otherwise they do not, so that appending to a queue does not divide its gap.
func (w *walk) crossed(from, to []byte) {
	stats := w.it.Stats()
	steps := stats.ForwardStepCount[pebble.InternalIterCall] + stats.ReverseStepCount[pebble.InternalIterCall]
	if hidden := steps - w.steps; hidden >= w.x.sizes.gap && !bytes.Equal(from, to) {
		w.run.extend(from, to, 0, hidden)
	}
	w.steps = steps
}

// jump passes the part of a gap that is in the walk's span. It returns false if the walk must end.
func (w *walk) jump(g *gap, inside row.Span, yield func([]byte, *row.Version) bool) bool {
	var keys []string
	if g.since > w.After {
		var ok bool
		if keys, ok, *w.err = w.deleted.in(w.x.db, inside, w.Course, g); *w.err != nil || !ok {
			return *w.err == nil && w.cross(inside, yield)
		}
	}
	near, far, cost := g.Lower, g.Upper, 0
	if w.Reverse {
		near, far = far, near
	}
	if w.run.known > 0 {
		cost = w.x.sizes.gap / 4 // a seek, which a merged gap would save
	}
	w.run.extend([]byte(near), []byte(far), g.since, cost)
	w.run.known += 1 + g.weight()
	for i := range keys {
		if w.Reverse {
			i = len(keys) - 1 - i
		}
		key := []byte(keys[i])
		var v row.Version
		if v, *w.err = w.Newest(key); *w.err != nil || v.Mod != 0 && !yield(key, &v) {
			return false
		}
	}
	return true
}

// run is a stretch of a walk without the row of a live key.
type run struct {
	near, far []byte // its boundaries in the direction of the walk; empty if there is no run
	since     uint64
	wasted    int // steps that a gap in its place would have saved
	known     int // weight of the gaps in it
}

func (r *run) extend(near, far []byte, since uint64, wasted int) {
	if len(r.near) == 0 {
		r.near = append(r.near, near...)
	}
	r.far, r.since, r.wasted = append(r.far[:0], far...), max(r.since, since), r.wasted+wasted
}

// endRun ends the run, and makes it a gap if that is worthwhile.
func (w *walk) endRun() {
	r := w.run
	w.run = run{near: r.near[:0], far: r.far[:0]}
	if r.wasted < w.x.sizes.gap || w.snap != nil {
		return
	}
	g := gap{Span: row.Span{Lower: string(r.near), Upper: string(r.far)}, since: r.since, low: r.wasted + r.known}
	if w.Reverse {
		g.Lower, g.Upper = g.Upper, g.Lower
	}
	var born []string // keys in the gap that the rows do not show
	for i := range w.waiting {
		if k := &w.waiting[i]; g.Has(k.Key) && k.Live() {
			born = append(born, string(k.Key))
		} else if g.Has(k.Key) {
			g.since = max(g.since, k.Mod)
		}
	}
	w.x.addGap(g, born, w.births, 8*r.wasted)
}

// addGap adds a gap, apart from the keys in born and those that have been created since a link. It does
// nothing if more than most have been created, so that it never takes longer than crossing the gap did.
func (x *Index) addGap(g gap, born []string, since *births, most int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.mu.births.before-since.before > most {
		return
	}
	for b := since; b != nil; b = b.next {
		for _, key := range b.keys {
			if g.Has([]byte(key)) {
				born = append(born, key)
			}
		}
	}
	x.mu.gaps.add(g)
	for _, key := range born {
		x.mu.gaps.divide(key)
	}
	x.shareMemoryLocked()
}

// deletions are the keys in a walk's span that were deleted after Course.After. They are the only ones
// that the walk has to visit in a gap. So a reader of a recent revision can jump over a gap, too.
type deletions struct {
	keys    []string // sorted
	through uint64   // they are complete up to this revision
	read    int      // rows of row.SpaceDeleted
	tooMany bool
}

// in returns the deletions in a part of g. ok is false if finding them would take longer than
// crossing g.
func (d *deletions) in(r pebble.Reader, inside row.Span, c Course, g *gap) (keys []string, ok bool, err error) {
	if !d.tooMany && d.through < g.since {
		for k := range row.Keys(r, row.NumberKey(row.SpaceDeleted, max(d.through, c.After)+1), row.NumberKey(row.SpaceDeleted, g.since+1), &err) {
			if d.read++; d.read > 1024+g.weight()/8 { // follows the cost of crossing g; the constant is for pieces without weight
				d.tooMany = true
				break
			}
			if key := k[min(len(k), row.NumberKeyLen):]; c.Has(key) {
				d.keys = append(d.keys, string(key))
			}
		}
		slices.Sort(d.keys)
		d.keys, d.through = slices.Compact(d.keys), g.since
	}
	from, _ := slices.BinarySearch(d.keys, inside.Lower[1:])
	n, _ := slices.BinarySearchFunc(d.keys[from:], inside, func(key string, s row.Span) int {
		return cmp.Compare(row.AllKeys.Lower+key, s.Upper)
	})
	return d.keys[from:][:n], !d.tooMany, err
}
