package raftlog_test

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
	"github.com/replkv/replkv/store/raftlog"
)

// life is the scenario that these tests interrupt. It opens a member's log and floor three times.
// Each time, it appends, truncates at both ends, changes terms and closes cleanly.
type life struct {
	fs *faultfs.FS
	// These are the states that are valid after a crash: without and with the interrupted
	// operation.
	before, now *acked
}

func (a *acked) clone() *acked {
	b := *a
	b.terms = maps.Clone(a.terms)
	return &b
}

const lifeSteps = 12 // number of steps after each opening

// run runs the scenario until it is complete, the machine crashes or an error occurs.
func (l *life) run() error {
	l.before, l.now = newAcked(), newAcked()
	rng := rand.New(rand.NewPCG(3, 0))
	if err := disk.MkdirAll(l.fs, "dir"); err != nil {
		return err
	}
	for opening := range uint64(3) {
		err := l.open(func(g *raftlog.Guard, log *raftlog.Log) (err error) {
			for step := range uint64(lifeSteps) {
				err = l.now.step(g, rng, 1+opening*lifeSteps+step)
				if l.fs.Crashed() || err != nil {
					return err
				}
				l.before = l.now.clone()
			}
			return nil
		})
		if l.fs.Crashed() || err != nil {
			return err
		}
	}
	return nil
}

// open opens the log and the floor, checks for false alarms, calls fn and closes both.
func (l *life) open(fn func(*raftlog.Guard, *raftlog.Log) error) error {
	var fatal atomic.Int32
	log, err := raftlog.Open("dir/log", raftlog.Options{FS: l.fs, SegmentBytes: 4000, WriteDeadline: time.Minute, OnFatal: func(error) { fatal.Add(1) }})
	if err != nil {
		return err
	}
	floor, _, err := raftlog.OpenFloor(l.fs, "dir/floor")
	if err != nil {
		return errors.Join(err, log.Close())
	}
	g := raftlog.NewGuard(log, raftlog.GuardOptions{Floor: floor, TrailingBytes: -1})
	problem, err := g.CheckFloor()
	if problem != "" {
		err = fmt.Errorf("below the floor: %s", problem)
	}
	if err == nil {
		err = fn(g, log)
	}
	err = errors.Join(err, g.Close())
	if n := fatal.Load(); n > 1 {
		err = fmt.Errorf("OnFatal was called %d times: %v", n, err)
	}
	return err
}

// survives reopens what a crash has left behind. It reports lost data, data that was never written,
// and false alarms raised by the floor. If failed is true, an operation returned an error and may
// or may not have taken effect.
func (l *life) survives(left disk.FS, failed bool) error {
	after := life{fs: faultfs.New(left)}
	return after.open(func(g *raftlog.Guard, log *raftlog.Log) error {
		floor, _, err := raftlog.OpenFloor(left, "dir/floor")
		if err != nil {
			return err
		}
		if floor.State().Term < l.before.stable {
			return fmt.Errorf("the floor's term is %d, acknowledged %d", floor.State().Term, l.before.stable)
		}
		if err := l.before.lost(log, failed); err != nil {
			if l.now.lost(log, false) != nil {
				return err
			}
		}
		// The store must still be usable.
		rest, rng := newAcked(), rand.New(rand.NewPCG(uint64(l.fs.Ops()), 1))
		rest.first, _ = log.FirstIndex()
		rest.last, _ = log.LastIndex()
		for step := range uint64(10) {
			if err := rest.step(g, rng, 500+step); err != nil {
				return fmt.Errorf("step %d after the crash: %w", step, err)
			}
		}
		return errors.Join(log.Verify(), g.SetUint64([]byte("CurrentTerm"), 1000))
	})
}

// stride returns the number of operations between two crash points.
func stride(n, most int) int { return max(1, (n+most-1)/most) }

// lives runs the scenario once to count its operations, and then once more for each crash point.
// After each crash, it checks several possible outcomes for the data that had not been synced. It
// returns how many outcomes were wrong at the first crash point that had any.
func lives(t *testing.T, fault faultfs.Fault, most int) (wrong int) {
	t.Helper()
	count := life{fs: faultfs.New(disk.NewMem())}
	if err := count.run(); err != nil {
		t.Fatal(err)
	}
	n := count.fs.Ops()
	if n == 0 {
		t.Fatal("no operation")
	}
	by, crashes := stride(n, most), 0
	for k := 0; k <= n && wrong == 0; k += by {
		mem := disk.NewMem()
		l := life{fs: faultfs.New(mem)}
		l.fs.SetFault(fault)
		var left []disk.FS
		crash := func() {
			for seed := range uint64(3) {
				left = append(left, disk.Crash(mem, seed*1000+uint64(k)))
			}
		}
		l.fs.CrashAfter(k, crash)
		if err := l.run(); err != nil && !l.fs.Crashed() {
			t.Fatalf("crash after %d: error before the crash: %v", k, err)
		}
		if !l.fs.Crashed() { // fewer operations than in the first run
			crash()
		}
		for seed, fs := range left {
			crashes++
			if err := l.survives(fs, false); err != nil {
				wrong++
				if fault == nil {
					t.Errorf("crash %d after operation %d: %v", seed, k, err)
				}
			}
		}
	}
	t.Logf("%d operations; crash points every %d operations; %d crashes, %d with lost data", n, by, crashes, wrong)
	return wrong
}

func crashPoints() int {
	if testing.Short() {
		return 12
	}
	return sweep.Size(60, math.MaxInt32)
}

// TestCrashPoints checks that a crash after any disk operation neither loses acknowledged data nor
// makes the floor raise a false alarm.
func TestCrashPoints(t *testing.T) {
	sweep.Heavy(t)
	lives(t, nil, crashPoints())
}

// TestCrashPointsDetectSkippedSync checks that TestCrashPoints would notice a missing Sync.
func TestCrashPointsDetectSkippedSync(t *testing.T) {
	sweep.Heavy(t)
	for name, lie := range map[string]func(faultfs.Op) bool{
		"log":             faultfs.Of(faultfs.Sync, ".log"),
		"log's directory": faultfs.Of(faultfs.SyncDir, "dir/log"),
		"floor":           faultfs.Of(faultfs.Sync, "floor"),
	} {
		t.Run(name, func(t *testing.T) {
			if lives(t, faultfs.Fail(faultfs.ErrSkip, lie), 60) == 0 {
				t.Error("a disk that ignores syncs was not noticed")
			}
		})
	}
}

// TestDiskErrorPoints makes the disk fail, either once or permanently, at a sample of operations. The log
// must report the failure once, nothing may hang, and all data must still be there once the disk
// works again.
func TestDiskErrorPoints(t *testing.T) {
	sweep.Heavy(t)
	count := life{fs: faultfs.New(disk.NewMem())}
	if err := count.run(); err != nil {
		t.Fatal(err)
	}
	n := count.fs.Ops()
	by := stride(n, crashPoints()/2)
	failed := 0
	for _, cause := range []syscall.Errno{syscall.EIO, syscall.ENOSPC} {
		for k := 1; k <= n; k += by {
			for name, when := range map[string]func(faultfs.Op) bool{"once": faultfs.Window(k, 1), "for good": faultfs.From(k)} {
				mem := disk.NewMem()
				l := life{fs: faultfs.New(mem)}
				l.fs.SetFault(faultfs.Fail(cause, when))
				err := l.run()
				if err != nil {
					failed++
					if !errors.Is(err, cause) {
						t.Errorf("%v %s at %d: %v", cause, name, k, err)
					}
				}
				if err := l.survives(disk.Crash(mem, uint64(k)), err != nil); err != nil {
					t.Errorf("%v %s at %d, then a crash: %v", cause, name, k, err)
				}
			}
		}
	}
	t.Logf("%d operations; faults every %d operations; %d runs returned an error", n, by, failed)
	if failed == 0 {
		t.Error("no error was ever returned")
	}
}
