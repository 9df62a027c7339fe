package sizing

import (
	"errors"
	"log/slog"
	"math"
	"runtime/debug"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestSoftLimit(t *testing.T) {
	for _, c := range []struct{ memory, cache, want int64 }{
		{16, 0, 8},
		{128, 0, 94},
		{256, 0, 170},
		{4096, 0, 3072},
		{256, 8, 216},
		{256, 300, 170},
	} {
		if got := (Process{Memory: c.memory * mib}).softLimit(c.cache * mib); got != c.want*mib {
			t.Errorf("%+v: got %d MiB", c, got/mib)
		}
	}
}

func TestLimitHeap(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(math.MaxInt64))
	before := Here()
	if before.Memory == 0 {
		t.Skip("the size of the memory is unknown")
	}
	t.Setenv("GOMEMLIMIT", "")
	t.Setenv("GOGC", "")
	for name, value := range map[string]string{"GOMEMLIMIT": "off", "GOGC": "25"} {
		t.Setenv(name, value)
		LimitHeap(t.Context(), 0, slog.New(slog.DiscardHandler))
		if got := debug.SetMemoryLimit(-1); got != math.MaxInt64 {
			t.Errorf("despite %s, the limit is %d", name, got)
		}
		t.Setenv(name, "")
	}
	LimitHeap(t.Context(), 0, slog.New(slog.DiscardHandler))
	if got := debug.SetMemoryLimit(-1); got != before.softLimit(0) {
		t.Errorf("the limit is %d, with %d bytes of memory", got, before.Memory)
	}
	if got, want := Here().Sizes(0), before.Sizes(0); got != want {
		t.Errorf("the limit has changed the sizes from %+v to %+v", want, got)
	}
}

func TestHeapLimitFollowsTheContainer(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(math.MaxInt64))
	t.Setenv("GOMEMLIMIT", "")
	t.Setenv("GOGC", "")
	synctest.Test(t, func(t *testing.T) {
		var now atomic.Pointer[Process]
		first := Process{Memory: 256 * mib}
		now.Store(&first)
		limitHeap(t.Context(), 0, slog.New(slog.DiscardHandler), func() Process { return *now.Load() })
		cache := first.Sizes(0).Cache
		large := Process{Memory: 1024 * mib}
		small := Process{Memory: 128 * mib}
		for _, c := range []struct {
			process Process
			want    int64
		}{
			{large, large.softLimit(cache)},
			{Process{Memory: 192 * mib}, 192*mib - 24*mib - cache},
			{small, 64 * mib},
			{Process{Memory: 8192 * mib, CgroupErr: errors.ErrUnsupported}, 64 * mib},
			{first, first.softLimit(0)},
		} {
			now.Store(&c.process)
			time.Sleep(resizeInterval)
			synctest.Wait()
			if got := debug.SetMemoryLimit(-1); got != c.want || givenLimit() != 0 {
				t.Errorf("%+v: the limit is %d, want %d, and it counts as a GOMEMLIMIT of %d", c.process, got, c.want, givenLimit())
			}
		}
	})
}
