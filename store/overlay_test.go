package store

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/internal/row"
)

// TestOverlayOrder mixes changes, ranges and undone changes.
func TestOverlayOrder(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var o overlay
	for range 300 {
		mark := len(o.changes)
		for range rng.IntN(8) {
			o.add(row.Change{Key: fmt.Sprint(rng.IntN(1000))})
		}
		if rng.IntN(10) == 0 {
			o.cut(mark)
		}
		var got, want []string
		for _, c := range o.inRange(nil, nil, true) {
			got = append(got, c.Key)
		}
		for _, c := range o.changes {
			want = append(want, c.Key)
		}
		if slices.Sort(want); !slices.Equal(got, slices.Compact(want)) {
			t.Fatalf("got %q, want %q", got, want)
		}
	}
}

// TestOverlayOfLargeDeletion checks that the changes of a large deletion do not move the sorted
// keys one by one, and that later batches do not have to clear a large map.
func TestOverlayOfLargeDeletion(t *testing.T) {
	sweep.Heavy(t)
	var o overlay
	o.add(row.Change{Key: "z"})
	o.inRange(nil, nil, true)
	for i := range 100_000 {
		if o.add(row.Change{Key: fmt.Sprintf("%06d", i)}); o.sorted[0] != "z" {
			t.Error("a change has moved the sorted keys")
			break
		}
	}
	if n := len(o.inRange(nil, nil, true)); n != len(o.changes) {
		t.Errorf("%d of %d keys are in the range", n, len(o.changes))
	}
	if o.reset(); o.byKey != nil || cap(o.changes) > 0 {
		t.Error("the overlay keeps its memory")
	}
}
