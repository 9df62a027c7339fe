package store

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/index"
)

// janitor writes the rows of changed keys, surveys them, removes compacted history, collects
// garbage, and moves lasting values into key order. Its work never changes the result of a read.
//
// Each kind of work is due after an amount of writes, or after a time. So none piles up, whether
// the store is busy or quiet. What is due follows from the stored state, so a store that is open
// only briefly does its share.
type janitor struct {
	s *Store
	// Removing history can take long, so the rows have their own goroutine. Each has a channel of
	// capacity 1 that says that there may be work to do.
	wakeRows, wakeHistory chan struct{}

	asked chan func()     // work for keepHistory
	ctx   context.Context // canceled by stop, with kv.ErrClosed as the cause
	quit  context.CancelCauseFunc
	done  chan struct{} // closed once history is no longer removed

	tasks     sync.WaitGroup
	surveying atomic.Bool
	hadRound  atomic.Bool

	arranged kv.Revision // the newest revision when arrange last began; only keepHistory uses it

	// Only keepHistory uses these. They describe the engine eng.
	last struct {
		eng       weak.Pointer[database]
		compacted uint64    // as of the previous round
		flushed   progress  // as of the last flush
		flushedAt time.Time // or when the first round began
	}
}

// progress changes whenever something is written to an engine.
type progress struct{ applied, indexed, cleared uint64 }

// sweepDelay is the time between a compaction and the removal of history. It gives watchers that
// are keeping up a chance to read past a compaction that is close to the newest revision.
const sweepDelay = time.Second

// rowDelay is how often the rows of changed keys are written, unless the backlog or walks ask for
// it sooner. With 100,000 keys at full load, waiting saves five out of six row writes.
const rowDelay = 10 * time.Second

// roundDelay is the time between two rounds. History that was compacted before one round is removed
// by the next, so its space comes back within a minute.
const roundDelay = 20 * time.Second

// flushDelay is the longest time that a write stays in the memtable. Reads step over the
// overwritten rows in it, and after each range deletion, the next read sorts all of its range
// deletions again. Each flush creates several files.
const flushDelay = 10 * time.Minute

// closingTime limits the work that Close does for a store that has not had a round.
const closingTime = 500 * time.Millisecond

func startJanitor(s *Store) *janitor {
	j := &janitor{s: s, wakeRows: make(chan struct{}, 1), wakeHistory: make(chan struct{}, 1), asked: make(chan func()), done: make(chan struct{})}
	j.ctx, j.quit = context.WithCancelCause(context.Background())
	j.look() // an earlier removal may have been interrupted
	j.tasks.Go(j.keepRows)
	if s.opts.passive() {
		close(j.done)
	} else {
		j.tasks.Go(j.keepHistory)
	}
	return j
}

// Busy reports whether the store is flushing, compacting or surveying, or has yet to remove
// compacted history. Work that becomes due only as time passes does not count.
func (s *Store) Busy() bool {
	e, err := s.acquire()
	if err != nil {
		return false
	}
	defer e.Release()
	return s.State().Compacted > s.Swept() || s.janitor.surveying.Load() || e.Busy()
}

func (j *janitor) stop() {
	j.quit(kv.ErrClosed)
	j.tasks.Wait()
}

// catchUp frees the garbage of a store that is closed before its first round has ended.
func (j *janitor) catchUp() {
	if j.hadRound.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), closingTime)
	defer cancel()
	_ = j.ask(ctx, func(ctx context.Context, e *database) error { // ask reports what matters
		if e.damage.Load() != nil || e.index.Compacted() == 0 {
			return collect(ctx, e)
		}
		return e.index.Reclaim(ctx, index.UsualPart)
	})
}

// look makes the janitor check for work.
func (j *janitor) look() {
	wait.Wake(j.wakeRows)
	if j.s.State().Compacted > j.s.Swept() {
		wait.Wake(j.wakeHistory)
	}
}

func (j *janitor) keepRows() {
	tick := time.NewTicker(rowDelay)
	defer tick.Stop()
	for {
		due := false
		select {
		case <-j.ctx.Done():
			return
		case <-j.wakeRows:
		case <-tick.C:
			due = true
		}
		j.report(j.tidy(due))
		j.survey()
	}
}

func (j *janitor) keepHistory() {
	defer close(j.done)
	tick := time.NewTicker(roundDelay)
	defer tick.Stop()
	first := time.After(sweepDelay)
	var removal, arranging <-chan time.Time // nil unless that work is scheduled
	round := func() {
		j.report(j.with(j.ctx, j.round))
		j.hadRound.Store(true)
		if arranging == nil {
			arranging = j.arrange()
		}
	}
	for {
		select {
		case <-j.ctx.Done():
			return
		case <-j.wakeHistory:
			if removal == nil && j.s.State().Compacted > j.s.Swept() {
				removal = time.After(sweepDelay)
			}
		case <-removal:
			removal = nil
			j.report(j.with(j.ctx, removeSegments))
			j.look() // more may have been compacted meanwhile
		case <-first:
			round()
		case <-tick.C:
			j.s.expirePartial()
			round()
		case <-arranging:
			arranging = j.arrange()
		case work := <-j.asked:
			work()
		}
	}
}

// arrange takes a step of index.Arrange. It returns when to take the next one, or nil if that can
// wait for a round.
func (j *janitor) arrange() <-chan time.Time {
	began := time.Now()
	before := j.s.State().Revision
	stepped := false
	brisk := before == j.arranged
	j.arranged = before
	err := j.with(j.ctx, func(ctx context.Context, e *database) (err error) {
		if e.damage.Load() == nil {
			stepped, err = e.index.Arrange(ctx, brisk)
		}
		return err
	})
	j.report(err)
	if err != nil || !stepped {
		return nil
	}
	return time.After(restAfter(time.Since(began), j.s.State().Revision-before))
}

// restAfter returns the pause after a step of arrange, during which there were so many writes.
// Writers come first: at full load, the steps take a sixteenth of the time.
func restAfter(took time.Duration, writes kv.Revision) time.Duration {
	return min(15*took, time.Duration(max(0, writes))*time.Millisecond)
}

// removeSegments removes the segments that are compacted as a whole.
func removeSegments(ctx context.Context, e *database) error {
	if removed, err := e.index.Remove(ctx, e.index.Compacted(), false); !removed {
		return err
	}
	return collect(ctx, e)
}

// collect frees garbage, unless the state is damaged. It would then copy the same changes in each
// round, and fail at the same one.
func collect(ctx context.Context, e *database) error {
	if e.damage.Load() != nil {
		return nil
	}
	return e.index.Collect(ctx)
}

// round does the work that further writes would cause, in case none arrive. It removes history that
// has waited for the end of its segment since the previous round, collects garbage, and flushes.
func (j *janitor) round(ctx context.Context, e *database) error {
	x, last := e.index, &j.last
	if id := weak.Make(e); last.eng != id {
		last.eng = id
		last.compacted = e.Removing()
		last.flushed = progress{}
		last.flushedAt = time.Now()
	}
	waited := last.compacted
	last.compacted = x.Compacted()
	if waited > 0 {
		if _, err := x.Remove(ctx, waited, true); err != nil {
			return err
		}
	}
	if err := collect(ctx, e); err != nil {
		return err
	}
	now := progress{applied: j.s.State().Index, indexed: x.Indexed(), cleared: x.Cleared()}
	if !x.FlushDue() && (now == last.flushed || time.Since(last.flushedAt) < flushDelay) {
		return nil
	}
	last.flushed, last.flushedAt = now, time.Now()
	return x.FlushRemoved()
}

// with calls work with the live engine.
func (j *janitor) with(ctx context.Context, work func(context.Context, *database) error) error {
	e, err := j.s.acquire()
	if err != nil {
		return err
	}
	defer e.Release()
	err = work(ctx, e)
	j.s.notice(e, &err)
	return err
}

// ask has keepHistory call work, and waits for the result. The context of work is also canceled by
// stop.
func (j *janitor) ask(ctx context.Context, work func(context.Context, *database) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	both, cancel := j.bind(ctx)
	defer cancel()
	result := make(chan error, 1)
	select {
	case j.asked <- func() {
		err := j.with(both, work)
		j.report(err)
		result <- err
	}:
		return <-result
	case <-ctx.Done():
		return ctx.Err()
	case <-j.done:
		return kv.ErrClosed
	}
}

// bind returns a context that ends with ctx, or at stop. report ignores the causes of both.
func (j *janitor) bind(ctx context.Context) (context.Context, context.CancelFunc) {
	both, cancel := context.WithCancelCause(j.ctx)
	stop := context.AfterFunc(ctx, func() { cancel(index.Postponed(ctx.Err())) })
	return both, func() {
		stop()
		cancel(nil)
	}
}

// report stops the store after an error, because the store cannot continue without the janitor. It
// ignores the error if the store is closing or refused, or if the work can be repeated.
func (j *janitor) report(err error) {
	if err != nil && !errors.Is(err, kv.ErrClosed) && !errors.Is(err, index.ErrPostponed) && !errors.Is(err, j.s.Refusal()) {
		j.s.fail(fmt.Errorf("state: maintain history: %w", err))
	}
}

// tidy writes the rows of changed keys if the backlog is full, or if they are due.
func (j *janitor) tidy(due bool) error {
	e, err := j.s.acquire()
	if err != nil {
		return err
	}
	defer e.Release()
	e.index.FitBlocks()
	if err := e.index.Explore(); err != nil { // only a cache is missing; a failed write has stopped the engine
		j.s.notice(e, &err)
	}
	if e.index.Backlog() < index.BacklogFull && (!due || e.index.Indexed() >= uint64(j.s.State().Revision)) {
		return nil
	}
	return e.index.Write()
}

// survey saves the memo or starts a survey, if that is due and neither is in progress.
func (j *janitor) survey() {
	if e := j.s.eng.Load(); e == nil || j.s.opts.passive() || j.surveying.Load() || (!e.index.SurveyDue() && !e.index.MemoDue()) {
		return
	}
	e, err := j.s.acquire()
	if err != nil {
		return
	}
	j.surveying.Store(true)
	j.tasks.Go(func() {
		defer j.look() // the next one may be due
		defer j.surveying.Store(false)
		defer e.Release()
		if e.index.MemoDue() { // first, because a store may always have a survey due
			j.s.saveMemo(e, nil)
			return
		}
		err := e.index.Survey(j.ctx, func() error {
			if j.s.eng.Load() != e {
				return kv.ErrClosed
			}
			return nil
		})
		j.s.notice(e, &err)
		if err != nil && !errors.Is(err, kv.ErrClosed) {
			j.s.opts.Logger.Warn("state: could not read the keys, so creating new ones is slower", "error", err)
		}
	})
}
