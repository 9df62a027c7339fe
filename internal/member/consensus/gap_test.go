package consensus

import (
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/command"
)

func TestByWallClocks(t *testing.T) {
	const (
		first = 1e12 // the store's first command
		stop  = 15e11
		day   = 86_400_000
	)
	for name, c := range map[string]struct {
		proposed, replicated, now uint64
		want                      time.Duration
		why                       string
	}{
		"a stop":                            {stop, stop, stop + 2000, 2 * time.Second, ""},
		"a clock that is a little behind":   {stop, stop, stop - 1000, 0, ""},
		"a clock that has gone back":        {stop, stop, stop - day, 0, "this member's clock"},
		"a store that has only run in 1970": {60_000, 60_000, stop, 0, "not set"},
		"a day after a start in 1970":       {60_000, stop, stop + day, 0, "not set"},
		"the last moment of 1989":           {unsetBefore - 1, unsetBefore - 1, stop, 0, "not set"},
		"a small skew":                      {stop, stop + 50, stop + 60_000, 50 * time.Second, ""},
		"the largest skew":                  {stop, stop + 10_000, stop + 60_000, 50 * time.Second, ""},
		"too much skew":                     {stop, stop + 10_001, stop + 60_000, 0, "the last leader's clock was behind"},
		"a stop within the skew":            {stop, stop + 50, stop + 9000, 0, ""},
		"an earlier clock was ahead":        {stop, stop + 365*day, stop + 60_000, 50 * time.Second, ""},
		"two clocks are behind":             {first - day, stop, stop - day, 0, "the last leader's clock was behind"},
		"a format without a wall clock":     {0, 0, stop, 0, "below format 4"},
	} {
		state := command.Clock{Proposed: c.proposed, FirstProposed: first}
		got, why := byWallClocks(state, c.replicated, time.UnixMilli(int64(c.now)))
		if got != c.want || !strings.Contains(why, c.why) || (why == "") != (c.why == "") {
			t.Errorf("%s: %v and %q, want %v and %q", name, got, why, c.want, c.why)
		}
	}
}
