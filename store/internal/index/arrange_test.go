package index

import (
	"math"
	"slices"
	"testing"

	"github.com/replkv/replkv/store/internal/engine"
)

func TestBestMerge(t *testing.T) {
	for _, c := range []struct {
		name     string
		sizes    []int64
		from, to int
	}{
		{"none", nil, 0, 0},
		{"too few", []int64{9, 9, 9}, 0, 0},
		{"enough", []int64{9, 9, 9, 9}, 0, 4},
		{"a large one is left alone", []int64{90, 9, 9, 9, 9}, 1, 5},
		{"small ones come along", []int64{9, 1, 9, 9, 9, 1}, 0, 6},
		{"no more than the fan-in", []int64{1, 1, 1, 1, 1, 1, 1, 1}, 0, 6},
		{"not across a segment in place", []int64{9, 9, 0, 9, 9, 9}, 0, 0},
		{"not beyond the limit", []int64{30, 30, 30, 30}, 0, 0},
	} {
		if from, to := bestMerge(c.sizes, 4, 6, 100); from != c.from || to != c.to {
			t.Errorf("%s: %d to %d, want %d to %d", c.name, from, to, c.from, c.to)
		}
	}
}

// TestMergesAreFew adds 20 GB of runs, at once or one by one, and counts the runs and the copies.
func TestMergesAreFew(t *testing.T) {
	const run, runs = 32 * mb, 640
	for _, c := range []struct{ atOnce, maxRuns, maxCopies int }{{runs, 4, 2}, {1, 13, 4}} {
		var sizes []int64
		copied := int64(0)
		for range runs / c.atOnce {
			sizes = append(sizes, slices.Repeat([]int64{run}, c.atOnce)...)
			for {
				from, to := bestMerge(sizes, minMergeGrowth, (&Options{}).sizes().fanIn, maxRunBytes)
				if from == to {
					break
				}
				sum := int64(0)
				for _, n := range sizes[from:to] {
					sum += n
				}
				sizes, copied = slices.Replace(sizes, from, to, sum), copied+sum
			}
			if len(sizes) > c.maxRuns {
				t.Fatalf("with %d at once, there are the runs %v", c.atOnce, sizes)
			}
		}
		if copies := int(math.Ceil(float64(copied) / (run * runs))); copies > c.maxCopies {
			t.Errorf("with %d at once, merges copy each value %d times", c.atOnce, copies)
		}
	}
}

func TestNextToGather(t *testing.T) {
	tables := func(n int, bytes int64) (out []engine.KeptTable) {
		for i := range uint64(n) {
			out = append(out, engine.KeptTable{First: 10*i + 1, Last: 10*i + 10, Bytes: bytes})
		}
		return out
	}
	for _, c := range []struct {
		name  string
		kept  []engine.KeptTable
		first uint64
		next  uint64 // 0 for none
	}{
		{"few", tables(7, 1000), 0, 0},
		{"many", tables(9, 1000), 0, 91},
		{"too many", tables(99, 1000), 0, 10*maxGathered + 1},
		{"already tried", tables(9, 1000), 91, 0},
		{"as large as a compaction makes them", tables(9, 2*splitTable), 0, 0},
	} {
		if p := nextToGather(c.kept, c.first); (p == nil) != (c.next == 0) || p != nil && (p.first != 1 || p.next != c.next) {
			t.Errorf("%s: nextToGather = %+v, want first 1 and next %d (nil if next is 0)", c.name, p, c.next)
		}
	}
}

func TestMergeRow(t *testing.T) {
	m := mergeProgress{nextKey: "k\x00", kept: segment{changes: 5, bytes: 1000, largest: 300}, dropped: 2, held: 700}
	b := m.append(nil)
	if back, err := decodeMergeProgress(b); err != nil || string(b) != "\x01\x05\xe8\x07\xac\x02\x02\xbc\x05k\x00" || !slices.Equal(back.append(nil), b) {
		t.Errorf("%x came back as %+v, %v", b, back, err)
	}
}
