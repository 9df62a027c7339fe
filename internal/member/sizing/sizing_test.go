package sizing

import (
	"log/slog"
	"math"
	"runtime/debug"
	"strings"
	"testing"
)

const withCgo, withoutCgo = 1, 2

func TestDefaultCache(t *testing.T) {
	for _, c := range []struct{ memory, heapLimit, quarters, budget, cache int64 }{ // in MiB
		{32, 0, withoutCgo, 16, 8},
		{128, 0, withoutCgo, 64, 18},
		{256, 0, withCgo, 128, 54},
		{512, 0, withCgo, 256, 128},
		{1024, 0, withCgo, 512, 128},
		{4096, 0, withoutCgo, 2048, 512},
		{1 << 20, 0, withCgo, 1 << 19, 4096},
		{0, 0, withCgo, 256, 128},
		{512, 460, withCgo, 52, 13},
		{4096, 4096, withCgo, 256, 128},
		{8192, 4096, withCgo, 2048, 512},
		{8192, 100, withoutCgo, 200, 96},
		{8192, 100, 4, 100, 38},
	} {
		s := Process{Memory: c.memory * mib, HeapLimit: c.heapLimit * mib, HeapQuarters: c.quarters}.Sizes(0)
		if s.Budget != c.budget*mib || s.Cache != c.cache*mib {
			t.Errorf("%+v: the budget is %d MiB, and the cache %d MiB", c, s.Budget/mib, s.Cache/mib)
		}
	}
}

func TestOtherSizes(t *testing.T) {
	if got, want := (Process{Memory: 4 << 30}).Sizes(0), (Sizes{2 << 30, 512 * mib, 16 * mib, 8 * mib, 64 * mib, 64 * mib, 16 * mib}); got != want {
		t.Errorf("in 4 GiB: %+v, want %+v", got, want)
	}
	if got, want := (Process{Memory: 128 * mib}).Sizes(mib), (Sizes{64 * mib, mib, 2 * mib, 3 * mib, 4 * mib, 16 * mib, 4 * mib}); got != want {
		t.Errorf("in 128 MiB, with the program's own cache: %+v, want %+v", got, want)
	}
	if got := (Process{Memory: 128 * mib}).Sizes(128 * mib).WatchQueues; got != 64*mib {
		t.Errorf("in 128 MiB, with a cache of that size, the queues of watches have %d bytes", got)
	}
}

func TestHere(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(1 << 40))
	if p := Here(); p.HeapLimit != 1<<40 || p.HeapQuarters < 1 {
		t.Errorf("with GOMEMLIMIT: %+v", p)
	}
	if debug.SetMemoryLimit(math.MaxInt64); Here().HeapLimit != 0 {
		t.Errorf("without GOMEMLIMIT: %+v", Here())
	}
}

func TestWarnings(t *testing.T) {
	for _, c := range []struct {
		memory, heapLimit, cache int64 // in MiB
		leases                   []int
		want                     string
		lines                    int
	}{
		{memory: 32},
		{memory: 512, heapLimit: 460, leases: []int{1 << 20}},
		{memory: 512, leases: []int{1 << 20}},
		{memory: 128, cache: 128, want: "lower CacheBytes", lines: 1},
		{memory: 512, heapLimit: 460, cache: 128, want: "container minus GOMEMLIMIT", lines: 1},
		{memory: 8192, heapLimit: 100, cache: 1024, want: "limit=GOMEMLIMIT", lines: 1},
		{memory: 128, leases: []int{100_000, 400_000, 400_001, 399_999, 500_000}, want: "leases=400000", lines: 1},
		{memory: 128, leases: []int{400_000, 800_000, 0, 400_000}, want: "TTL instead of Grant", lines: 3},
	} {
		var out strings.Builder
		p := Process{Memory: c.memory * mib, HeapLimit: c.heapLimit * mib, HeapQuarters: withoutCgo}
		w := NewWarner(p, p.Sizes(c.cache*mib), slog.New(slog.NewTextHandler(&out, nil)))
		for _, n := range c.leases {
			w.Leases(n)
		}
		if !strings.Contains(out.String(), c.want) || strings.Count(out.String(), "\n") != c.lines {
			t.Errorf("%+v: logged %q", c, &out)
		}
	}
}
