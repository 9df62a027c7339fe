package load

import (
	"time"

	"golang.org/x/sys/unix"
)

// A Cost is what the process has spent. Unlike a Measure, it is precise enough for a millisecond of
// work.
type Cost struct {
	CPU     time.Duration
	Reads   int64 // system calls
	Written int64 // bytes passed to system calls
}

// Spent returns the cost since the process started. Values that the platform does not report are 0.
func Spent() Cost {
	c := Cost{Reads: procField("/proc/self/io", "syscr:"), Written: procField("/proc/self/io", "wchar:")}
	var t unix.Timespec
	if unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &t) == nil {
		c.CPU = time.Duration(t.Nano())
	}
	return c
}

// Since returns what was spent between an earlier cost and c.
func (c Cost) Since(earlier Cost) Cost {
	return Cost{c.CPU - earlier.CPU, c.Reads - earlier.Reads, c.Written - earlier.Written}
}
