package index

import (
	"context"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/store/internal/row"
)

// This file decides which changes move into key order, and which runs are merged. move.go and merge.go do it.
//
// A Scan reads a block for each value that is in place, but it finds neighbours in the same block of a run. So the fewer runs
// hold the lasting values, the cheaper it is.

const (
	// largeChange is the average size from which a segment stays in place. Reading such a value costs more than finding it.
	largeChange = 32 << 10
	// runGrowth is by how much a merge must enlarge the largest of its runs. So a value is copied once for each such factor.
	runGrowth = 4
	// largestRun limits the time that the collector needs to measure or rewrite one run.
	largestRun = 8 << 30
	// probes is how many changes lasting examines.
	probes = 64
)

// Arrange takes one step toward having the lasting values in few runs. It reports whether there was one to take.
// If there are no writers to wait for it, brisk lets it use most of a processor.
func (x *Index) Arrange(ctx context.Context, brisk bool) (bool, error) {
	if !x.permitsRuns() {
		return false, nil
	}
	settled, _, edge := x.pieces()
	room, pace := x.room(), newPacer(ctx)
	if brisk {
		pace.ratio = 1.0 / 8
	}
	budget := room.budget(toTidy)
	if x.merging() {
		// Going on takes less room than beginning, because the merge's own copies have lowered the budget.
		p, _ := x.pieceAt(x.layout.Load().Merge.First)
		if left := max(0, p.live()-int64(x.merge.kept.bytes)); budget <= min(left, x.sizes.mergeRoom()/2) {
			return false, nil
		}
		return true, x.mergeStep(pace, budget)
	}
	p, err := x.nextToMove(settled, edge)
	if p != nil && p.live() < budget {
		err = x.measureIfTight(ctx, p, edge, budget)
	}
	switch {
	case err != nil:
		return false, err
	case p != nil && p.live() < budget && room.outlasts(p.live()):
		return true, x.move(pace, p, edge)
	case budget > x.sizes.mergeRoom():
		budget = largestRun
	}
	if runs := nextToMerge(settled, x.sizes.fanIn, budget); len(runs) > 0 {
		return true, x.beginMerge(runs)
	}
	return false, nil
}

func (x *Index) permitsRuns() bool {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.mu.state.Runs
}

// live returns the likely size of the changes that are needed.
func (s *segment) live() int64 {
	gone, _ := s.goneBytes()
	return s.size() - gone
}

// movable reports whether a Scan would gain if the segment moved.
func (s *segment) movable() bool {
	return !s.moved && s.gone < s.changes && s.live() < largeChange*int64(s.changes-s.gone)
}

// nextToMove returns the oldest piece that should move, once there is enough to move. Until then, small segments are joined.
func (x *Index) nextToMove(settled []piece, edge uint64) (oldest *piece, err error) {
	left, found := int64(0), int64(0)
	for i := range settled {
		if settled[i].movable() {
			left += settled[i].live()
		}
	}
	for i := 0; i < len(settled) && found+left > x.sizes.slack; i++ {
		p := &settled[i]
		if !p.movable() {
			continue
		}
		left -= p.live()
		if lasting, err := x.lasting(p, edge); err != nil {
			return nil, err
		} else if !lasting {
			continue
		}
		if oldest == nil {
			oldest = p
		}
		if found += p.live(); found > x.sizes.slack {
			return oldest, nil
		}
	}
	return nil, nil
}

// lasting reports whether the needed changes of a piece in place are likely to stay needed: whether at least three quarters
// have not been replaced in the history that is kept. The others are left to die where they are.
func (x *Index) lasting(p *piece, edge uint64) (_ bool, err error) {
	lower, upper := p.bounds()
	it, err := x.db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return false, row.AsCorrupt(err)
	}
	defer func() { err = errors.Join(err, row.AsCorrupt(it.Close())) }()
	newest, replaced, stride := 0, 0, (p.next-p.first)/probes
	for i, ok := uint64(1), it.First(); ok && i <= probes; i++ {
		rev, key, err := row.SplitNumberKey(it.Key())
		if err != nil {
			return false, err
		}
		v, err := x.Newest(key)
		if err != nil {
			return false, err
		}
		if v.Mod == rev && v.Live() {
			newest++
		} else if gone, err := x.isGone(rev, key, edge); err != nil {
			return false, err
		} else if !gone {
			replaced++
		}
		if next := p.first + i*stride; next > rev {
			ok = it.SeekGE(row.NumberKey(row.SpaceChange, next))
		} else {
			ok = it.Next()
		}
	}
	return newest >= 3*replaced, nil
}

// nextToMerge returns consecutive pieces whose runs should be merged, if there are any.
func nextToMerge(settled []piece, fanIn int, limit int64) []piece {
	sizes := make([]int64, len(settled))
	for i := range settled {
		if settled[i].moved {
			sizes[i] = max(1, settled[i].live())
		}
	}
	from, to := bestMerge(sizes, runGrowth, fanIn, limit)
	return settled[from:to]
}

// bestMerge returns the consecutive sizes whose sum is the highest multiple of their largest. That multiple is at least growth,
// or the result is empty. There are at most fanIn of them, their sum is at most limit, and none is 0.
func bestMerge(sizes []int64, growth float64, fanIn int, limit int64) (from, to int) {
	for i := range sizes {
		rest := sizes[i:min(len(sizes), i+fanIn)]
		if end := slices.Index(rest, 0); end >= 0 {
			rest = rest[:end]
		}
		sum, largest := int64(0), int64(0)
		for n, size := range rest {
			if sum, largest = sum+size, max(largest, size); sum > limit {
				break
			}
			if g := float64(sum) / float64(largest); g > growth || g == growth && from == to {
				from, to, growth = i, i+n+1, g
			}
		}
	}
	return from, to
}
