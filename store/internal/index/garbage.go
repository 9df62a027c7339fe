package index

import (
	"cmp"
	"math"
	"slices"

	"github.com/replkv/replkv/store/internal/engine"
	"github.com/replkv/replkv/store/internal/row"
)

// This file chooses the steps of garbage collection. Garbage is every byte in the state's files
// that is not live:
//
//   - obsolete changes, which the segments count;
//   - rows that have been deleted or overwritten, until a Pebble compaction drops them;
//   - values that no row refers to, in a value file that other rows keep alive;
//   - sorted runs that the layout does not list.
//
// A Pebble compaction frees the second and the last kind. Rewriting a segment frees the others.

const (
	// UsualPart sets how much garbage is tolerated while disk space is not short: 1/UsualPart of
	// the state. With a lower limit, each change that outlives its neighbours would be rewritten
	// more often.
	UsualPart = 2
	// strictPart replaces UsualPart for callers that want all space back. Freeing the last
	// 1/strictPart of the garbage could rewrite the whole state.
	strictPart = 256
)

// piece holds the statistics of one segment of the compacted history for garbage collection: a copy
// of the segment's counters, and its share of the waste in Pebble's files.
type piece struct {
	segment
	next        uint64 // first revision of the next segment
	wastedBytes int64  // bytes in the segment's value files that no row refers to
	smallFiles  int
}

// bounds returns the range of Pebble keys that holds the segment's changes while they are in
// revision order.
func (p *piece) bounds() (lower, upper []byte) {
	return row.NumberKey(row.SpaceChange, p.first), row.NumberKey(row.SpaceChange, p.next)
}

// pieces returns the statistics of the segments up to the GC watermark, the total size of all newer
// segments, and the watermark itself. The watermark is the last revision whose obsolete changes
// have been counted.
func (x *Index) pieces() (compacted []piece, recent int64, watermark uint64) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	l := x.mu.segments
	watermark = l.edge()
	for i := range l {
		if l[i].first <= watermark {
			compacted = append(compacted, piece{segment: l[i], next: l[i+1].first})
		} else {
			recent += l[i].size()
		}
	}
	return compacted, recent, watermark
}

// pieceAt returns the statistics of the segment that contains rev, and the GC watermark. rev must
// not be above the watermark.
func (x *Index) pieceAt(rev uint64) (p piece, watermark uint64) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	l := x.mu.segments
	i := l.at(rev)
	return piece{segment: l[i], next: l[i+1].first}, l.edge()
}

// apportionWaste divides the unreferenced bytes of a Pebble table among the segments that it
// overlaps, in proportion to their likely share of its rows. It skips segments that have been moved
// into sorted runs.
func apportionWaste(t *engine.ChangeTable, all []piece) {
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
		p.wastedBytes += int64(float64(t.Waste) * weight(p) / sum)
	}
}

// gcStep is a kind of work that garbage collection can do next.
type gcStep int

const (
	stepNone    gcStep = iota
	stepCompact        // run a Pebble compaction of all tables except those of the readable history
	stepRewrite        // copy a segment's live changes, and free its old files
	stepMeasure        // estimate a segment's garbage by sampling
	stepGather         // copy small tables of the readable history into fewer files
)

// gcPlanner chooses the steps of one round of garbage collection. It chooses no step twice, so a
// round always ends.
type gcPlanner struct {
	// Garbage is tolerated up to 1/part of the state, or up to slack bytes.
	part, slack    int64
	measureBudget  int // how many more changes it may read to estimate garbage
	segmentChanges int
	tidyBudget     int64 // how many bytes a step may copy only to reduce the number of files
	compacted      bool
	gathered       uint64          // stepGather skips the history before this revision
	rewritten      map[uint64]bool // the first revisions of the segments that it has chosen to rewrite
}

// newCollector returns a planner that tolerates garbage up to 1/part of the state. The fixed
// allowance for a small state (sizes.slack) shrinks with the square of part, because a quota can be
// smaller than the usual allowance.
func newCollector(part int, z *sizes) *gcPlanner {
	n := int64(min(max(part, 1), 1<<16))
	return &gcPlanner{part: n, slack: z.slack * UsualPart * UsualPart / (n * n), measureBudget: 4 * z.segmentChanges, segmentChanges: z.segmentChanges,
		tidyBudget: math.MaxInt64, rewritten: map[uint64]bool{}}
}

const (
	// stepOverheadBytes is the fixed cost of any step of garbage collection, expressed in bytes of
	// copying.
	stepOverheadBytes = 256 << 10
	// toleratedSmallFiles is how many small files are not worth a step of garbage collection. Each
	// flush of a quiet store adds some, and Pebble merges only those that overlap. The limit rises
	// with the size of the state, as the cost of a step does.
	toleratedSmallFiles = 12
)

// next returns the next step of garbage collection, and the segment that it applies to. The
// arguments are the results of Index.pieces, and the usage of Pebble's files.
func (c *gcPlanner) next(compacted []piece, recent int64, files engine.Usage) (gcStep, *piece) {
	rows := recent
	for i := range compacted {
		rows += compacted[i].size()
	}
	for i := range files.Tables {
		apportionWaste(&files.Tables[i], compacted)
	}
	// Segments count bytes before compression, so estimate the compression ratio. Its lower bound
	// is for rows that have not been flushed.
	shrink := min(1, max(1.0/16, float64(files.Changes-files.Obsolete)/float64(rows+1)))
	onDisk := func(n int64) int64 { return int64(float64(n) * shrink) }

	var maxProfitable, minKnown, maxScattered bestCandidate
	if !c.compacted {
		maxProfitable.offer(nil, float64(files.Obsolete)/float64(files.Compactable+stepOverheadBytes))
	}
	live := onDisk(recent)
	garbage := files.Obsolete
	var uncertain int64
	smallFiles := 0
	for i := range compacted {
		p := &compacted[i]
		likely, upperBound := p.goneBytes()
		kept, freed := onDisk(p.size()-likely), onDisk(likely)+p.wastedBytes
		live += kept
		garbage += freed
		uncertain += onDisk(upperBound - likely)
		smallFiles += p.smallFiles
		minKnown.offer(p, float64(upperBound-likely))
		if !c.rewritten[p.first] {
			maxProfitable.offer(p, float64(freed)/float64(kept+stepOverheadBytes))
			if kept <= c.tidyBudget {
				maxScattered.offer(p, float64(p.smallFiles-2))
			}
		}
	}
	tooMuch := func(n int64) bool { return n > c.slack && n*(c.part-1) > live-(n-garbage) }
	switch {
	case maxProfitable.score > 0 && tooMuch(garbage+garbage/16):
		// With the margin of 1/16, segments whose changes have similar sizes are rewritten without
		// being measured first.
		return c.chooseStep(maxProfitable.piece)
	case minKnown.score > 0 && c.measureBudget > 0 && tooMuch(garbage+uncertain):
		c.measureBudget -= min(minKnown.piece.changes, c.segmentChanges) // measuring a sorted run reads only its samples
		return stepMeasure, minKnown.piece
	case !c.compacted && files.Compactable <= c.tidyBudget && int64(files.SmallTables) > toleratedSmallFiles+files.Compactable/stepOverheadBytes:
		return c.chooseStep(nil)
	case maxScattered.score > 0 && int64(smallFiles-2*len(compacted)) > toleratedSmallFiles+maxScattered.piece.size()/stepOverheadBytes:
		return c.chooseStep(maxScattered.piece)
	}
	if p := nextToGather(files.Kept, c.gathered); p != nil {
		c.gathered = p.next
		return stepGather, p
	}
	return stepNone, nil
}

const (
	// splitTable is half the size at which a Pebble compaction splits its output. Copying tables of
	// this size together would not produce larger ones.
	splitTable = 128 << 10
	// These limit how many small tables one stepGather copies into one.
	minGatheredTables, maxGathered = 8, 32
)

// nextToGather returns a range of revisions, from first on, whose small Pebble tables should be
// rewritten as one, or nil. Without this, history that stays readable for long would have a few
// files for each memtable flush.
func nextToGather(kept []engine.KeptTable, first uint64) *piece {
	small := func(t engine.KeptTable) bool { return t.First >= first && t.Bytes < splitTable }
	for from, to := 0, 0; from < len(kept); from = to + 1 {
		for to = from; to < min(len(kept), from+maxGathered) && small(kept[to]); {
			to++
		}
		if to-from >= minGatheredTables {
			last := slices.MaxFunc(kept[from:to], func(a, b engine.KeptTable) int { return cmp.Compare(a.Last, b.Last) })
			return &piece{segment: segment{first: kept[from].First}, next: last.Last + 1}
		}
	}
	return nil
}

// chooseStep returns the step that rewrites the segment p, or the Pebble compaction if p is nil,
// and records that it has been chosen.
func (c *gcPlanner) chooseStep(p *piece) (gcStep, *piece) {
	if p == nil {
		c.compacted = true
		return stepCompact, nil
	}
	c.rewritten[p.first] = true
	return stepRewrite, p
}

// bestCandidate tracks the segment with the highest score above 0 among those offered to it.
type bestCandidate struct {
	piece *piece
	score float64
}

func (b *bestCandidate) offer(p *piece, score float64) {
	if score > b.score {
		*b = bestCandidate{p, score}
	}
}
