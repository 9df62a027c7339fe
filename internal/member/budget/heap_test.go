package budget

import (
	"math"
	"runtime/debug"
	"testing"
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
		LimitHeap(0)
		if got := debug.SetMemoryLimit(-1); got != math.MaxInt64 {
			t.Errorf("despite %s, the limit is %d", name, got)
		}
		t.Setenv(name, "")
	}
	LimitHeap(0)
	if got := debug.SetMemoryLimit(-1); got != before.softLimit(0) {
		t.Errorf("the limit is %d, with %d bytes of memory", got, before.Memory)
	}
	if got, want := Here().Sizes(0), before.Sizes(0); got != want {
		t.Errorf("the limit has changed the sizes from %+v to %+v", want, got)
	}
}
