package index

import (
	"cmp"
	"math"
	"slices"

	"github.com/replkv/replkv/store/internal/engine"
	"github.com/replkv/replkv/store/internal/row"
)

// This file decides how to get rid of garbage. Garbage is every byte in the state's files that is not live:
//
//   - changes that no reader needs, which the segments count;
//   - rows that have been deleted or overwritten, until a compaction drops them;
//   - values that no row refers to, in a value file that other rows keep alive;
//   - runs that the layout does not list.
//
// A compaction frees the second and the last kind. Rewriting a segment frees the others.

const (
	// UsualPart is how much of the state may be garbage while space is not short: a half. With less, each change
	// that outlives its neighbours would be rewritten more often.
	UsualPart = 2
	// strictPart is for callers that want all space back. Freeing the rest could rewrite the whole state.
	strictPart = 256
)

// piece is a copy of a settled segment, with its share of the files.
type piece struct {
	segment
	next       uint64 // first revision of the next segment
	waste      int64  // bytes in its files that belong to no change
	smallFiles int
}

func (p *piece) bounds() (lower, upper []byte) {
	return row.NumberKey(row.SpaceChange, p.first), row.NumberKey(row.SpaceChange, p.next)
}

// pieces returns the settled segments, the size of all others, and the last revision that is settled.
func (x *Index) pieces() (settled []piece, recent int64, edge uint64) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	l := x.mu.segments
	edge = l.edge()
	for i := range l {
		if l[i].first <= edge {
			settled = append(settled, piece{segment: l[i], next: l[i+1].first})
		} else {
			recent += l[i].size()
		}
	}
	return settled, recent, edge
}

// pieceAt returns the settled segment that contains rev, and the last revision that is settled.
func (x *Index) pieceAt(rev uint64) (p piece, edge uint64) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	l := x.mu.segments
	i := l.at(rev)
	return piece{segment: l[i], next: l[i+1].first}, l.edge()
}

// share divides a table's waste among the pieces in place that it overlaps, by their likely part of its rows.
func share(t *engine.ChangeTable, all []piece) {
	at := func(rev uint64) int {
		i, _ := slices.BinarySearchFunc(all, rev+1, func(p piece, end uint64) int { return cmp.Compare(p.next, end) })
		return i
	}
	var pieces []*piece
	for i := at(t.First); i < len(all) && all[i].first <= t.Last; i++ {
		if !all[i].moved {
			pieces = append(pieces, &all[i])
		}
	}
	if len(pieces) == 0 {
		return
	}
	pieces[0].smallFiles += t.SmallFiles
	weight := func(p *piece) float64 {
		return float64(p.size()+1) * float64(min(p.next, t.Last+1)-max(p.first, t.First)) / float64(p.next-p.first)
	}
	sum := 0.0
	for _, p := range pieces {
		sum += weight(p)
	}
	for _, p := range pieces {
		p.waste += int64(float64(t.Waste) * weight(p) / sum)
	}
}

// step is what a collector does next.
type step int

const (
	stepNone    step = iota
	stepCompact      // compact all tables except those of the history that is kept
	stepRewrite      // rewrite a piece
	stepMeasure      // find out how much of a piece is garbage
	stepGather       // copy history that is kept into fewer files
)

// collector chooses the steps of one collection. It takes none twice, so a collection always ends.
type collector struct {
	part, slack    int64
	rows           int // how many more changes it may measure
	segmentChanges int
	tidyBudget     int64 // see Room.budget
	compacted      bool
	gathered       uint64          // the history before this revision is not gathered again
	rewritten      map[uint64]bool // by first revision
}

// newCollector returns a collector that tolerates garbage up to 1/part of the state. The slack of a small
// state shrinks faster than that, because a quota can be smaller than the usual slack.
func newCollector(part int, z *sizes) *collector {
	n := int64(min(max(part, 1), 1<<16))
	return &collector{part: n, slack: z.slack * UsualPart * UsualPart / (n * n), rows: 4 * z.segmentChanges, segmentChanges: z.segmentChanges,
		tidyBudget: math.MaxInt64, rewritten: map[uint64]bool{}}
}

const (
	// stepBytes is the cost of any step, in bytes that it could have copied instead.
	stepBytes = 256 << 10
	// spareSmallFiles is how many small files are not worth a step. Each flush of a quiet store adds some, and Pebble
	// merges only those that overlap. The limit rises with the size of the state, as the cost of a step does.
	spareSmallFiles = 12
)

// next returns the next step, and the piece that it concerns. recent is the size of the segments that are not settled.
func (c *collector) next(settled []piece, recent int64, files engine.Usage) (step, *piece) {
	rows := recent
	for i := range settled {
		rows += settled[i].size()
	}
	for i := range files.Tables {
		share(&files.Tables[i], settled)
	}
	// Segments count bytes before compression. The lower bound is for rows that have not been flushed.
	shrink := min(1, max(1.0/16, float64(files.Changes-files.Obsolete)/float64(rows+1)))
	onDisk := func(n int64) int64 { return int64(float64(n) * shrink) }

	var richest, vaguest, mostScattered best
	if !c.compacted {
		richest.offer(nil, float64(files.Obsolete)/float64(files.Compactable+stepBytes))
	}
	live, garbage, doubt, smallFiles := onDisk(recent), files.Obsolete, int64(0), 0
	for i := range settled {
		p := &settled[i]
		likely, most := p.goneBytes()
		kept, freed := onDisk(p.size()-likely), onDisk(likely)+p.waste
		live, garbage, doubt, smallFiles = live+kept, garbage+freed, doubt+onDisk(most-likely), smallFiles+p.smallFiles
		vaguest.offer(p, float64(most-likely))
		if !c.rewritten[p.first] {
			richest.offer(p, float64(freed)/float64(kept+stepBytes))
			if kept <= c.tidyBudget {
				mostScattered.offer(p, float64(p.smallFiles-2))
			}
		}
	}
	tooMuch := func(n int64) bool { return n > c.slack && n*(c.part-1) > live-(n-garbage) }
	switch {
	case richest.score > 0 && tooMuch(garbage+garbage/16): // the margin spares changes of similar sizes a measurement
		return c.take(richest.piece)
	case vaguest.score > 0 && c.rows > 0 && tooMuch(garbage+doubt):
		c.rows -= min(vaguest.piece.changes, c.segmentChanges) // a run is not read
		return stepMeasure, vaguest.piece
	case !c.compacted && files.Compactable <= c.tidyBudget && int64(files.SmallTables) > spareSmallFiles+files.Compactable/stepBytes:
		return c.take(nil)
	case mostScattered.score > 0 && int64(smallFiles-2*len(settled)) > spareSmallFiles+mostScattered.piece.size()/stepBytes:
		return c.take(mostScattered.piece)
	}
	if p := nextToGather(files.Kept, c.gathered); p != nil {
		c.gathered = p.next
		return stepGather, p
	}
	return stepNone, nil
}

const (
	// splitTable is half the size at which a compaction splits a table. Gathering could not make such a table larger.
	splitTable = 128 << 10
	// These limit how many tables are gathered at once.
	fewestGathered, mostGathered = 8, 32
)

// nextToGather returns revisions from first on whose tables should become one, or nil. Without this, history that is kept
// for long would have a few files for each flush.
func nextToGather(kept []engine.KeptTable, first uint64) *piece {
	small := func(t engine.KeptTable) bool { return t.First >= first && t.Bytes < splitTable }
	for from, to := 0, 0; from < len(kept); from = to + 1 {
		for to = from; to < min(len(kept), from+mostGathered) && small(kept[to]); {
			to++
		}
		if to-from >= fewestGathered {
			last := slices.MaxFunc(kept[from:to], func(a, b engine.KeptTable) int { return cmp.Compare(a.Last, b.Last) })
			return &piece{segment: segment{first: kept[from].First}, next: last.Last + 1}
		}
	}
	return nil
}

// take returns the step that rewrites p, or the compaction if p is nil.
func (c *collector) take(p *piece) (step, *piece) {
	if p == nil {
		c.compacted = true
		return stepCompact, nil
	}
	c.rewritten[p.first] = true
	return stepRewrite, p
}

// best is the piece with the highest score above 0.
type best struct {
	piece *piece
	score float64
}

func (b *best) offer(p *piece, score float64) {
	if score > b.score {
		*b = best{p, score}
	}
}
