package consensus

import (
	"testing"
	"time"

	"github.com/replkv/replkv/internal/codec/clock"
)

func TestDowntime(t *testing.T) {
	for name, c := range map[string]struct {
		state           clock.State
		replicated, now uint64
		want            time.Duration
	}{
		"a stop":                        {clock.State{Proposed: 5000}, 5000, 7000, 2 * time.Second},
		"a clock that has gone back":    {clock.State{Proposed: 5000}, 5000, 4000, 0},
		"the start after one in 1970":   {clock.State{Proposed: 1}, 5000, 7000, 0},
		"a day after a start in 1970":   {clock.State{Proposed: 60_000}, 1e12, 1e12 + 86_400_000, 0},
		"a small skew":                  {clock.State{Proposed: 1e12}, 1e12 + 50, 1e12 + 60_000, 50 * time.Second},
		"the largest skew":              {clock.State{Proposed: 1e12}, 1e12 + 10_000, 1e12 + 60_000, 50 * time.Second},
		"too much skew":                 {clock.State{Proposed: 1e12}, 1e12 + 10_001, 1e12 + 60_000, 0},
		"a stop within the skew":        {clock.State{Proposed: 1e12}, 1e12 + 50, 1e12 + 9000, 0},
		"the first start of a restore":  {clock.State{Proposed: 5000, Restored: true}, 5000, 7000, 0},
		"a format without a wall clock": {clock.State{}, 0, 7000, 0},
	} {
		if got := downtime(c.state, c.replicated, time.UnixMilli(int64(c.now))); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
