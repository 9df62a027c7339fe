package index

import (
	"slices"
	"testing"

	"github.com/replkv/replkv/store/internal/engine"
)

const mb = 1 << 20

// evenPiece returns a piece with 1,000 changes of the same size.
func evenPiece(n int, bytes, obsolete int) piece {
	first := uint64(1 + 1000*n)
	return piece{segment: segment{first: first, changes: 1000, gone: obsolete, bytes: bytes, largest: bytes / 1000, settled: true}, next: first + 1000}
}

// TestCollectorSteps checks the first step of a collection.
func TestCollectorSteps(t *testing.T) {
	mixed := evenPiece(1, 60*mb, 100)
	mixed.largest = mb
	measured := mixed
	measured.measured = measurement{gone: 100, bytes: 55 * mb}
	harmless := mixed
	harmless.measured = measurement{gone: 100, bytes: mb}
	reopened := evenPiece(1, 60*mb, 1)
	reopened.largest = 0
	scattered := []engine.ChangeTable{{First: 1, Last: 9, SmallFiles: 3}, {First: 1001, Last: 1009, SmallFiles: 70}}

	for _, c := range []struct {
		name    string
		part    int
		settled []piece
		recent  int64
		files   engine.Usage
		step    gcStep
		piece   int // position in settled
	}{
		{name: "no history", part: 2, step: stepNone},
		{name: "a third is gone", part: 2, settled: []piece{evenPiece(0, 60*mb, 330)}, step: stepNone},
		{name: "a third is gone near the quota", part: 8, settled: []piece{evenPiece(0, 60*mb, 330)}, step: stepRewrite},
		{name: "the best return comes first", part: 2, settled: []piece{evenPiece(0, 60*mb, 600), evenPiece(1, 9*mb, 950)}, step: stepRewrite, piece: 1},
		{name: "kept history is live", part: 2, settled: []piece{evenPiece(0, 60*mb, 900)}, recent: 100 * mb, step: stepNone},
		{name: "a small state has slack", part: 2, settled: []piece{evenPiece(0, 3*mb, 990)}, step: stepNone},
		{name: "a small quota has none", part: 64, settled: []piece{evenPiece(0, mb, 50)}, step: stepRewrite},
		{name: "large changes may be gone", part: 2, settled: []piece{evenPiece(0, 9*mb, 0), mixed}, step: stepMeasure, piece: 1},
		{name: "large changes are gone", part: 2, settled: []piece{evenPiece(0, 9*mb, 0), measured}, step: stepRewrite, piece: 1},
		{name: "small changes are gone", part: 2, settled: []piece{evenPiece(0, 9*mb, 0), harmless}, step: stepNone},
		{name: "sizes are unknown after a start", part: 2, settled: []piece{evenPiece(0, 9*mb, 0), reopened}, step: stepMeasure, piece: 1},
		{name: "deleted rows", part: 2, settled: []piece{evenPiece(0, 9*mb, 10)}, files: engine.Usage{Obsolete: 20 * mb, Compactable: mb}, step: stepCompact},
		{name: "value files outlive their rows", part: 2, settled: []piece{evenPiece(0, mb, 0), evenPiece(1, mb, 0)},
			files: engine.Usage{Tables: []engine.ChangeTable{{First: 1001, Last: 1500, Waste: 8 * mb}}}, step: stepRewrite, piece: 1},
		{name: "many small files", part: 2, settled: []piece{evenPiece(0, mb, 0), evenPiece(1, mb, 0)},
			files: engine.Usage{Tables: scattered}, step: stepRewrite, piece: 1},
		{name: "many small tables", part: 2, files: engine.Usage{SmallTables: 70, Compactable: mb}, step: stepCompact},
		{name: "small tables beside a large index", part: 2, files: engine.Usage{SmallTables: 70, Compactable: 100 * mb}, step: stepNone},
		{name: "few small files", part: 2, settled: []piece{evenPiece(0, mb, 0), evenPiece(1, mb, 0)},
			files: engine.Usage{Tables: scattered[:1]}, step: stepNone},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.files.Changes = c.recent + c.files.Obsolete
			for i := range c.settled {
				c.files.Changes += c.settled[i].size()
			}
			z := (&Options{}).sizes()
			step, p := newCollector(c.part, &z).next(c.settled, c.recent, c.files)
			if step != c.step || p != nil && p != &c.settled[c.piece] {
				t.Errorf("step %d for %+v, want step %d for piece %d", step, p, c.step, c.piece)
			}
		})
	}
}

// TestCollectionEnds checks that a collection ends even if none of its steps frees anything.
func TestCollectionEnds(t *testing.T) {
	compacted := []piece{evenPiece(0, 60*mb, 900), evenPiece(1, 60*mb, 900)}
	compacted[1].largest = 0
	z := (&Options{}).sizes()
	c := newCollector(64, &z)
	taken := map[gcStep]int{}
	for taken[stepNone] == 0 {
		step, _ := c.next(slices.Clone(compacted), 0, engine.Usage{Changes: 200 * mb, Obsolete: 80 * mb})
		if taken[step]++; taken[stepCompact] > 1 || taken[stepRewrite] > 2 || taken[stepMeasure] > z.segmentChanges {
			t.Fatalf("steps by kind: %v", taken)
		}
	}
}
