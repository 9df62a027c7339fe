//go:build unix

package store

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// TestSettleLeavesCPU checks that the janitor does not occupy a processor while it settles many
// segments. All members do that at the same time, so writes would pause.
func TestSettleLeavesCPU(t *testing.T) {
	sweep.Alone(t, "compares CPU time with the wall clock")
	l := unsweeping(t)
	ops := make([]*command.Op, 1000)
	for range 400 {
		for i := range ops {
			ops[i] = &command.Op{Kind: command.Set, Key: fmt.Append(nil, rand.N(10_000))}
		}
		l.do(1, ops...)
	}
	rev := uint64(l.s.State().Revision)
	l.do(1, &command.Op{Kind: command.Compact, Revision: rev})
	e := l.s.eng.Load()
	if err := e.index.Write(); err != nil {
		t.Fatal(err)
	}
	if err := e.TestHooks().Scheduler.Compact(t.Context(), []byte{0}, []byte{0xff}); err != nil { // leaves Pebble nothing to do
		t.Fatal(err)
	}
	runtime.GC()

	began, before := time.Now(), cpuTime(t)
	if err := e.index.TestHooks().Settle(t.Context(), rev); err != nil {
		t.Fatal(err)
	}
	if used, took := cpuTime(t)-before, time.Since(began); used > took*3/4 {
		t.Errorf("settle used %v of CPU time in %v", used, took)
	}
}

func cpuTime(t *testing.T) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		t.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
