package index

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/store/internal/row"
)

// This file decides which segments of the history are moved from revision order into sorted runs,
// and which runs are merged. move.go and merge.go carry that out.
//
// A range scan reads a separate block for each value that is still in revision order, whereas a run
// has neighbouring keys in the same block. So the fewer runs hold the long-lived values, the
// cheaper a scan is.
//
// The runs on the two sides of a segment that stays in place are not merged.

const (
	// maxMovedChangeBytes is the average size of its changes from which a segment is not moved into
	// a sorted run. Reading such a value costs more than seeking to it.
	maxMovedChangeBytes = 32 << 10
	// minMergeGrowth is how many times larger than its largest input the output of a merge must be.
	// That bounds the write amplification: a value is copied at most once for each such factor.
	minMergeGrowth = 4
	// maxRunBytes is the size limit of a merged run. It limits the time that garbage collection
	// needs to measure or rewrite one run.
	maxRunBytes = 8 << 30
	// longevitySamples is how many changes of a segment Index.lasting samples to predict whether
	// they will stay live.
	longevitySamples = 64
)

// Arrange does one step of the background work that moves long-lived values into sorted runs, and
// merges those runs. It returns false if there was nothing to do. If idle is true, no writers
// compete with it, and it uses most of a processor.
func (x *Index) Arrange(ctx context.Context, idle bool) (bool, error) {
	if !x.permitsRuns() {
		return false, nil
	}
	compacted, _, watermark := x.pieces()
	space, pace := x.space(), newPacer(ctx)
	if idle {
		pace.ratio = 1.0 / 8
	}
	budget := space.budget(toTidy)
	if x.merging() && x.erasing() { // the erasure continues the merge, at its own pace
		return false, nil
	}
	if x.merging() {
		// Continuing a merge requires less free space than beginning one, because the merge's own
		// output has already lowered the budget.
		p, _ := x.pieceAt(x.layout.Load().Merge.First)
		if left := max(0, p.live()-int64(x.merge.kept.bytes)); budget <= min(left, x.sizes.mergeSpace()/2) {
			return false, nil
		}
		return true, x.mergeStep(pace, budget)
	}
	p, err := x.nextSegmentToMove(compacted, watermark)
	if p != nil && p.live() < budget {
		err = x.measureIfTight(ctx, p, watermark, budget)
	}
	switch {
	case err != nil:
		return false, err
	case p != nil && p.live() < budget && space.outlasts(p.live()):
		return true, x.move(pace, p, watermark)
	case budget > x.sizes.mergeSpace():
		budget = maxRunBytes
	}
	if runs := nextToMerge(compacted, x.sizes.fanIn, budget); len(runs) > 0 {
		return true, x.beginMerge(runs)
	}
	return false, nil
}

// permitsRuns reports whether the state's data format supports sorted runs.
func (x *Index) permitsRuns() bool {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.mu.state.Runs
}

// live estimates the bytes of the segment's changes that are not obsolete.
func (s *segment) live() int64 {
	obsolete, _ := s.goneBytes()
	return s.size() - obsolete
}

// movable reports whether range scans would become cheaper if the segment's changes were moved into
// a sorted run.
func (s *segment) movable() bool {
	return !s.moved && s.gone < s.changes && s.live() < maxMovedChangeBytes*int64(s.changes-s.gone)
}

// nextSegmentToMove returns the oldest segment that should be moved into a sorted run. It returns
// nil until more than sizes.slack bytes are waiting to be moved, so that small segments are joined
// first.
func (x *Index) nextSegmentToMove(compacted []piece, watermark uint64) (oldest *piece, err error) {
	left, found := int64(0), int64(0)
	for i := range compacted {
		if compacted[i].movable() {
			left += compacted[i].live()
		}
	}
	for i := 0; i < len(compacted) && found+left > x.sizes.slack; i++ {
		p := &compacted[i]
		if !p.movable() {
			continue
		}
		left -= p.live()
		if lasting, err := x.lasting(p, watermark); err != nil {
			return nil, err
		} else if !lasting {
			continue
		}
		if oldest == nil {
			oldest = p
		}
		found += p.live()
		if found > x.sizes.slack {
			return oldest, nil
		}
	}
	return nil, nil
}

// lasting predicts whether the remaining changes of a segment in revision order are long-lived. It
// returns true if at least three quarters of a sample are still the newest version of their key.
// Other segments are not worth moving, because they will soon be garbage.
func (x *Index) lasting(p *piece, watermark uint64) (_ bool, err error) {
	lower, upper := p.bounds()
	it, err := x.db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return false, row.AsCorrupt(err)
	}
	defer func() { err = errors.Join(err, row.AsCorrupt(it.Close())) }()
	var newest, replaced int
	stride := (p.next - p.first) / longevitySamples
	var k []byte
	var previous uint64
	ok := it.First()
	for i := uint64(1); ok && i <= longevitySamples; i++ {
		k = append(k[:0], it.Key()...)
		rev, key, err := row.SplitNumberKey(k)
		if err != nil {
			return false, err
		}
		ok = it.Next()
		shared := rev == previous || (ok && bytes.HasPrefix(it.Key(), k[:row.NumberKeyLen]))
		v, err := x.Newest(key)
		if err != nil {
			return false, err
		}
		if v.Mod == rev && v.Live() {
			newest++
		} else if obsolete, err := x.isObsoleteIn(p, rev, key, shared, watermark); err != nil {
			return false, err
		} else if !obsolete {
			replaced++
		}
		previous = rev
		if next := p.first + i*stride; next > rev {
			ok = it.SeekGE(row.NumberKey(row.SpaceChange, next))
		}
	}
	return newest >= 3*replaced, nil
}

// nextToMerge returns the consecutive segments whose sorted runs should be merged next, or none.
func nextToMerge(compacted []piece, fanIn int, limit int64) []piece {
	sizes := make([]int64, len(compacted))
	for i := range compacted {
		if compacted[i].moved {
			sizes[i] = max(1, compacted[i].live())
		}
	}
	from, to := bestMerge(sizes, minMergeGrowth, fanIn, limit)
	return compacted[from:to]
}

// bestMerge returns the range sizes[from:to] whose sum is the highest multiple of its largest
// element. That multiple is at least growth, or the range is empty. The range has at most fanIn
// elements, none of them is 0, and their sum is at most limit.
func bestMerge(sizes []int64, growth float64, fanIn int, limit int64) (from, to int) {
	for i := range sizes {
		rest := sizes[i:min(len(sizes), i+fanIn)]
		if end := slices.Index(rest, 0); end >= 0 {
			rest = rest[:end]
		}
		sum, largest := int64(0), int64(0)
		for n, size := range rest {
			sum, largest = sum+size, max(largest, size)
			if sum > limit {
				break
			}
			if g := float64(sum) / float64(largest); g > growth || (g == growth && from == to) {
				from, to = i, i+n+1
				growth = g
			}
		}
	}
	return from, to
}
