package hint

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func numbered(n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprintf("%07d", i))
	}
	return keys
}

func TestReachSkipsAnyNumberOfKeys(t *testing.T) {
	keys := numbered(1000)
	var l Loop
	l.Expect(append(slices.Clone(keys), keys[3]))
	for _, step := range []struct {
		key      string
		expected bool
	}{{keys[3], true}, {"other", false}, {keys[2], false}, {keys[900], true}, {keys[900], false}, {keys[3], true}, {keys[3], false}} {
		if got := l.Reach(step.key); got != step.expected {
			t.Errorf("Reach(%q) = %v, want %v", step.key, got, step.expected)
		}
	}
	l.Expect([]string{"other"})
	if !l.Reach("other") {
		t.Error("the loop does not reach a key that only its earlier list has lacked")
	}
}

// If each unexpected key searched the list, this test would compare 10^11 keys, and time out.
func TestUnexpectedKeysDoNotSearchTheList(t *testing.T) {
	keys := numbered(500_000)
	var l Loop
	l.Expect(keys)
	for _, key := range keys {
		if l.Reach("x"+key[1:]) || !l.Reach(key) {
			t.Fatalf("the loop has lost its position at %s", key)
		}
	}
}

func TestBatchesGrowAsFarAsTheirTimeAllows(t *testing.T) {
	for perKey, want := range map[time.Duration][]int{
		0:                     {33, 512, 155},
		5 * time.Millisecond:  {33, 132, 66, 33, 132},
		10 * time.Millisecond: {33, 33, 33},
	} {
		synctest.Test(t, func(t *testing.T) {
			keys := numbered(700)
			var l Loop
			l.Expect(keys)
			var sizes []int
			for _, key := range keys {
				l.Reach(key)
				GetAhead(&l, BatchSource{}, key, func(batch []string) ([]string, error) {
					time.Sleep(perKey * time.Duration(len(batch)))
					sizes = append(sizes, len(batch))
					return batch, nil
				})
			}
			if len(sizes) < len(want) || !slices.Equal(sizes[:len(want)], want) {
				t.Errorf("at %v for each key, the batches have %v keys, want %v first", perKey, sizes, want)
			}
		})
	}
}
