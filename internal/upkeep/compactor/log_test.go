package compactor

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv/internal/base/failing"
)

type disk bool

func (d disk) DiskFull() bool { return bool(d) }

func TestLogAsksForSnapshots(t *testing.T) {
	const limit = 2 * scarceLogBytes
	for name, c := range map[string]struct {
		existing int64
		full     disk
		grown    []int
		want     int
	}{
		"below the limit": {0, false, []int{limit - 1}, 0},
		"at the limit":    {0, false, []int{limit - 1, 1, limit - 1}, 1},
		"twice":           {0, false, []int{limit, limit}, 2},
		"after a restart": {limit - 1, false, []int{1}, 1},
		"on a full disk":  {0, true, []int{scarceLogBytes}, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			l, taken := NewLog(limit, c.existing, c.full), 0
			go l.Run(ctx, failing.NewBoard(slog.New(slog.DiscardHandler)), func() error { taken++; return nil })
			for _, n := range c.grown {
				l.Grown(n)
				synctest.Wait()
			}
			if taken != c.want {
				t.Errorf("%s: %d snapshots, want %d", name, taken, c.want)
			}
		})
	}
}
