package row

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/kv"
)

// This file says where a change is stored: in place, which is in SpaceChange, or in a run.

// RunID identifies a run. No two runs of a state ever have the same.
type RunID uint64

// InPlace stands for SpaceChange where a RunID is expected.
const InPlace RunID = 0

// Run holds the changes of consecutive revisions in the order of their keys. It has at most one
// change to each key.
type Run struct {
	ID          RunID
	First, Next uint64 // it has the revisions from First up to, but not including, Next
}

// Has reports whether rev is one of the run's revisions.
func (r Run) Has(rev uint64) bool { return r.First <= rev && rev < r.Next }

// AppendKey appends the key of the row that contains the run's change to key.
func (id RunID) AppendKey(dst, key []byte) []byte {
	return append(binary.BigEndian.AppendUint64(append(dst, SpaceRun), uint64(id)), key...)
}

// Bounds returns the bounds of all rows of the run.
func (id RunID) Bounds() (lower, upper []byte) {
	return NumberKey(SpaceRun, uint64(id)), NumberKey(SpaceRun, uint64(id)+1)
}

// SampleKey returns the key of the row that makes the run's change to key one of its samples.
func (id RunID) SampleKey(key []byte) []byte {
	return append(binary.BigEndian.AppendUint64(metaKey("sample"), uint64(id)), key...)
}

// SampleBounds returns the bounds of the run's samples.
func (id RunID) SampleBounds() (lower, upper []byte) {
	return id.SampleKey(nil), (id + 1).SampleKey(nil)
}

// SplitRunRow returns the revision in a row of a run, and the rest. That is the row which the
// change had in place.
func SplitRunRow(b []byte) (rev uint64, change []byte, err error) {
	rev, n := binary.Uvarint(b)
	if n <= 0 {
		return 0, nil, fmt.Errorf("%w: a row of a run has no revision", kv.ErrCorrupt)
	}
	return rev, b[n:], nil
}

// Layout lists the runs. It is never modified once readers have it, and nil lists none.
//
// Invariant: a layout is committed after the rows that it refers to, and no later than the deletion
// of those that it no longer refers to. So a reader with any layout either finds a change, or finds
// out that the layout has changed.
type Layout struct {
	Runs   []Run // in the order of their revisions
	LastID RunID // the highest ID that has been used

	// Merge is the run that is taking over the runs of its revisions, if its ID is not InPlace. It
	// already serves the keys below Merged.
	Merge  Run
	Merged string
}

// Find returns the run that has the change to key at revision rev. Its ID is InPlace if there is
// none.
func (l *Layout) Find(rev uint64, key []byte) Run {
	if l == nil {
		return Run{}
	}
	if l.Merge.Has(rev) && string(key) < l.Merged {
		return l.Merge
	}
	if runs := l.Within(rev, rev+1); len(runs) > 0 {
		return runs[0]
	}
	return Run{}
}

// Within returns the part of Runs that has any revision from first up to, but not including, next.
func (l *Layout) Within(first, next uint64) []Run {
	from, _ := slices.BinarySearchFunc(l.Runs, first+1, func(r Run, end uint64) int { return cmp.Compare(r.Next, end) })
	to := from
	for to < len(l.Runs) && l.Runs[to].First < next {
		to++
	}
	return l.Runs[from:to]
}

// Uses reports whether the layout refers to a run.
func (l *Layout) Uses(id RunID) bool {
	return id == l.Merge.ID || slices.ContainsFunc(l.Runs, func(r Run) bool { return r.ID == id })
}

// Replace returns a copy in which the given runs replace those of the revisions from first up to
// next. A merge of those ends.
func (l *Layout) Replace(first, next uint64, runs ...Run) *Layout {
	out := *l
	out.Runs = slices.DeleteFunc(slices.Clone(l.Runs), func(r Run) bool { return first <= r.First && r.First < next })
	out.Runs = append(out.Runs, runs...)
	slices.SortFunc(out.Runs, func(a, b Run) int { return cmp.Compare(a.First, b.First) })
	if first <= l.Merge.First && l.Merge.First < next {
		out.Merge, out.Merged = Run{}, ""
	}
	return &out
}

const layoutVersion = 1

// Append appends the row of a layout:
//
//	version | uvarint last ID | merge | bytes merged | { run }
//	merge, run = uvarint ID | uvarint first | uvarint next - first
func (l *Layout) Append(dst []byte) []byte {
	dst = binary.AppendUvarint(append(dst, layoutVersion), uint64(l.LastID))
	dst = AppendBytes(l.Merge.append(dst), []byte(l.Merged))
	for _, r := range l.Runs {
		dst = r.append(dst)
	}
	return dst
}

func (r Run) append(dst []byte) []byte {
	for _, n := range [...]uint64{uint64(r.ID), r.First, r.Next - r.First} {
		dst = binary.AppendUvarint(dst, n)
	}
	return dst
}

func (r *Reader) run() Run {
	id, first := RunID(r.Uvarint()), r.Uvarint()
	return Run{ID: id, First: first, Next: first + r.Uvarint()}
}

// DecodeLayout decodes the row of a layout.
func DecodeLayout(b []byte) (*Layout, error) {
	v, rest, err := Decode("layout", b, layoutVersion, 1)
	if err != nil {
		return nil, err
	}
	r := Reader{Rest: rest}
	l := &Layout{LastID: RunID(v[0]), Merge: r.run(), Merged: string(r.Bytes())}
	valid := l.Merge.ID <= l.LastID && (l.Merge.ID == InPlace) == (l.Merge.Next <= l.Merge.First)
	for after := uint64(0); len(r.Rest) > 0; {
		run := r.run()
		valid = valid && run.ID != InPlace && run.ID <= l.LastID && after <= run.First && run.First < run.Next
		l.Runs, after = append(l.Runs, run), run.Next
	}
	if r.Short || !valid {
		return nil, fmt.Errorf("%w: invalid layout row %x", kv.ErrCorrupt, b)
	}
	return l, nil
}

// ReadLayout reads the layout of a state.
func ReadLayout(r pebble.Reader) (*Layout, error) {
	b, err := Get(r, LayoutKey)
	if b == nil {
		return &Layout{}, err
	}
	return DecodeLayout(b)
}
