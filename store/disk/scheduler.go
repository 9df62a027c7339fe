package disk

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/internal/base/wait"
)

// Scheduler starts the compactions of one database, including manual ones.
//
// It is Pebble's own scheduler, except that it does not wake up every 100 ms. Those wake-ups took a
// quarter of the CPU time of an idle cluster. Pebble reports each flush and the end of each
// compaction, after which it may allow another one. It does not report that it also allows one more
// for a manual compaction, which may therefore wait for the one in progress.
type Scheduler struct {
	*pebble.ConcurrencyLimitScheduler
	// StepBytes is the approximate size of the tables in one step of Compact. It must not grow with the
	// state, because the reserve of free space has to cover a step. 0 means LargestStep.
	StepBytes int64

	ctx     context.Context // canceled by Stop
	cancel  context.CancelFunc
	tasks   sync.WaitGroup
	closing wait.Lock // held in closeReleased

	mu       sync.Mutex
	db       *pebble.DB  // nil before Start and after Stop; guarded by mu
	released []io.Closer // snapshots that are not closed yet; guarded by mu
}

// NewScheduler returns a scheduler for pebble.Options.
func NewScheduler() *Scheduler {
	s := &Scheduler{ConcurrencyLimitScheduler: pebble.NewConcurrencyLimitSchedulerWithNoPeriodicGrantingForTest(), closing: wait.NewLock()}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// UpdateGetAllowedWithoutPermission is called after each flush. It starts a waiting compaction if
// Pebble allows one more than before.
func (s *Scheduler) UpdateGetAllowedWithoutPermission() {
	go func() { // Done needs a lock that the caller holds
		if allowed, grant := s.TrySchedule(); allowed {
			grant.Done() // starts waiting compactions
		}
	}()
}

// Start allows manual compactions. Call it once db is open.
func (s *Scheduler) Start(db *pebble.DB) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.db = db
}

// Stop cancels the manual compactions and closes the released snapshots. Call it before closing the
// database.
func (s *Scheduler) Stop() {
	s.Start(nil)
	// Pebble panics if it starts a compaction that was canceled after it had been picked
	// (compaction.go:2080). After Unregister, it starts none.
	s.Unregister()
	s.cancel()
	s.tasks.Wait()
	s.closeReleased()
}

// releaseDelay lets one goroutine close many snapshots. With a goroutine for each, a scan of ten keys
// took 28 µs instead of 16.
const releaseDelay = 10 * time.Millisecond

// Release closes a snapshot in the background. Do not call it after Stop.
//
// When a snapshot closes, Pebble looks for a compaction, and waits for any write of the MANIFEST. If
// that write has failed, it waits forever.
func (s *Scheduler) Release(snap *pebble.Snapshot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.released) == 0 {
		time.AfterFunc(releaseDelay, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			if s.db != nil {
				s.tasks.Go(s.closeReleased)
			}
		})
	}
	s.released = append(s.released, snap)
}

// closeReleased also waits for the snapshots that another goroutine is closing.
func (s *Scheduler) closeReleased() {
	s.closing.Lock()
	defer s.closing.Unlock()
	s.mu.Lock()
	released := s.released
	s.released = nil
	s.mu.Unlock()
	for _, snap := range released {
		_ = snap.Close() // never fails
	}
}

// Compact compacts a range of keys. If ctx is done first, the current step continues in the background.
//
// It works in steps, because a compaction keeps its input until its output is complete. A single
// compaction would need as much free space as the range takes up.
func (s *Scheduler) Compact(ctx context.Context, from, to []byte) error {
	ends, err := s.steps(from, to)
	for _, end := range ends {
		select {
		case err = <-s.begin(from, end):
		case <-ctx.Done():
			err = ctx.Err()
		}
		if err != nil {
			break
		}
		from = end
	}
	return err
}

// steps divides a range of keys into steps, and returns where each of them ends.
func (s *Scheduler) steps(from, to []byte) (ends [][]byte, err error) {
	s.mu.Lock()
	db := s.db
	s.mu.Unlock()
	if db == nil {
		return nil, ErrClosing
	}
	levels, err := db.SSTables(pebble.WithKeyRangeFilter(from, to))
	if err != nil {
		return nil, err
	}
	tables := slices.Concat(levels...)
	slices.SortFunc(tables, func(a, b pebble.SSTableInfo) int { return bytes.Compare(a.Smallest.UserKey, b.Smallest.UserKey) })
	size, step := uint64(0), uint64(cmp.Or(s.StepBytes, LargestStep))
	for _, t := range tables {
		if first := t.Smallest.UserKey; size >= step && bytes.Compare(from, first) < 0 && bytes.Compare(first, to) < 0 {
			ends, from, size = append(ends, first), first, 0
		}
		size += t.Size
	}
	return append(ends, to), nil
}

// Move moves new tables out of level 0, if want accepts their first key. It does not block.
//
// Pebble leaves a table that overlaps no other one in level 0 until that level has 500 files. From
// then on, it compacts level 0 after every flush, and rewrites the tables that do overlap each time.
func (s *Scheduler) Move(tables []pebble.TableInfo, want func(first []byte) bool) {
	for _, t := range tables {
		if want(t.Smallest.UserKey) {
			// The bounds must differ. Pebble reports errors to its event listener.
			s.begin(t.Smallest.UserKey, append(t.Largest.Clone().UserKey, 0))
		}
	}
}

// begin requests a manual compaction. The channel receives the result.
func (s *Scheduler) begin(from, to []byte) <-chan error {
	s.mu.Lock()
	defer s.mu.Unlock()
	done := make(chan error, 1)
	if db := s.db; db != nil {
		s.tasks.Go(func() {
			s.closeReleased() // they would keep garbage alive
			done <- db.Compact(s.ctx, from, to, false)
		})
	} else {
		done <- ErrClosing
	}
	return done
}
