package engine

import (
	"errors"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/internal/oserr"
)

// RetryPause is the time before Pebble may retry background work. It does not grow, because it also
// holds up work on other files, and writes stall without compactions.
const RetryPause = time.Second

// These name the work for Options.OnBackground.
const (
	StatisticsFail = "could not read a table of the state"
	CompactionFail = "could not compact the files of the state"
)

// background paces and reports the background work of Pebble that fails. Pebble itself retries it
// without a pause. It is also Pebble's scheduler, so that it can hold compactions back.
type background struct {
	*disk.Scheduler
	report    func(what string, err error)
	closing   chan struct{} // closed by close
	holds     atomic.Int32  // no compaction starts unless it is 0
	inReserve atomic.Bool   // the disk has no more than its reserve left
	retries   atomic.Bool   // inputs is not empty

	mu      sync.Mutex // protects the fields below
	failing map[string]bool
	inputs  []pebble.TableNum // of the compaction that failed last
}

func newBackground(s *disk.Scheduler, report func(string, error)) *background {
	return &background{Scheduler: s, report: report, closing: make(chan struct{}), failing: map[string]bool{}}
}

// Register implements pebble.CompactionScheduler.
func (b *background) Register(goroutines int, db pebble.DBForCompaction) {
	b.Scheduler.Register(goroutines, heldDB{db, b})
}

// heldDB is a database that allows no compaction while there are holds, and one at a time on a
// nearly full disk.
type heldDB struct {
	pebble.DBForCompaction
	work *background
}

func (d heldDB) GetAllowedWithoutPermission() int {
	if d.work.holds.Load() > 0 {
		return 0
	}
	// The reserve covers one compaction. A second one takes space and frees none, because the first
	// keeps all replaced files. But one that fails each time must not shut out the others.
	if d.work.inReserve.Load() && !d.work.retries.Load() {
		return 1
	}
	return d.DBForCompaction.GetAllowedWithoutPermission()
}

// failed handles an error that Pebble has passed to BackgroundError, and must run on the same
// goroutine. Only the collector of table statistics may sleep there. The other callers hold
// Pebble's mutex, which readers need.
func (b *background) failed(err error) {
	if calledBy("collectTableStats") {
		b.note(StatisticsFail, err)
		select {
		case <-time.After(RetryPause):
		case <-b.closing:
		}
		return
	}
	if !errors.Is(err, ErrNoSpace) { // the member reports its full disk, and Pebble may never need this compaction again
		b.note(CompactionFail, err)
	}
	if oserr.DiskFull(err) { // package disk has paused, and other compactions may free space
		return
	}
	b.holds.Add(1)
	time.AfterFunc(RetryPause, func() {
		b.holds.Add(-1)
		b.UpdateGetAllowedWithoutPermission()
	})
}

// calledBy reports whether a method of pebble.DB is on the caller's stack. Pebble's errors do not
// say which work has failed.
func calledBy(method string) bool {
	var callers [32]uintptr
	for frames := runtime.CallersFrames(callers[:runtime.Callers(2, callers[:])]); ; {
		f, more := frames.Next()
		if found := strings.HasSuffix(f.Function, ".(*DB)."+method); found || !more {
			return found
		}
	}
}

// compacted is called after each compaction. A success ends a failure only if it concerns the same
// tables.
func (b *background) compacted(c pebble.CompactionInfo) {
	var inputs []pebble.TableNum
	for _, level := range c.Input {
		for i := range level.Tables {
			inputs = append(inputs, level.Tables[i].FileNum)
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if c.Err != nil {
		b.inputs = inputs
	} else if slices.ContainsFunc(b.inputs, func(t pebble.TableNum) bool { return slices.Contains(inputs, t) }) {
		b.inputs = nil
		b.noteLocked(CompactionFail, nil)
	}
	b.retries.Store(len(b.inputs) > 0)
}

// note reports a failure, or its end if err is nil.
func (b *background) note(what string, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.noteLocked(what, err)
}

func (b *background) noteLocked(what string, err error) {
	if b.failing != nil && (err != nil || b.failing[what]) { // another engine's failure must not be ended
		b.failing[what] = err != nil
		b.report(what, err)
	}
}

// close ends the pauses and the failures, because the engine no longer needs the work.
func (b *background) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.noteLocked(StatisticsFail, nil)
	b.noteLocked(CompactionFail, nil)
	b.failing = nil
	close(b.closing)
}
