package store

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/kv"
)

// janitor writes the rows of changed keys, surveys them, and removes compacted
// history. Its work never changes the result of a read.
//
// History is divided into segments. Most segments are removed as a whole once none of their changes
// are needed. Until then, they take up disk space but cause no work. The janitor removes individual
// changes from segments only if more than half of all changes, or of their bytes, are garbage.
type janitor struct {
	s *Store
	// Removing history can take long, so the rows have their own goroutine. Each has a channel of
	// capacity 1 that says that there may be work to do.
	wakeRows, wakeHistory chan struct{}

	sweep chan chan<- error
	ctx   context.Context // canceled by stop, with kv.ErrClosed as the cause
	quit  context.CancelCauseFunc
	done  chan struct{} // closed once history is no longer removed

	tasks     sync.WaitGroup
	surveying atomic.Bool
}

// sweepDelay is the time between a compaction and the removal of history. It gives watchers that
// are keeping up a chance to read past a compaction that is close to the newest revision.
const sweepDelay = time.Second

// rowDelay is how often the rows of changed keys are written, unless walks ask for it. With 100,000
// keys at full load, this saves five out of six row writes. After a crash, the changes made
// since the rows were last written have to be read again.
const rowDelay = 10 * time.Second

func startJanitor(s *Store) *janitor {
	j := &janitor{s: s, wakeRows: make(chan struct{}, 1), wakeHistory: make(chan struct{}, 1), sweep: make(chan chan<- error), done: make(chan struct{})}
	j.ctx, j.quit = context.WithCancelCause(context.Background())
	j.look() // an earlier removal may have been interrupted
	j.tasks.Go(j.keepRows)
	j.tasks.Go(j.keepHistory)
	return j
}

func (j *janitor) stop() {
	j.quit(kv.ErrClosed)
	j.tasks.Wait()
}

// look makes the janitor check for work.
func (j *janitor) look() {
	wake(j.wakeRows)
	if j.s.State().Compacted > j.s.Swept() {
		wake(j.wakeHistory)
	}
}

func wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (j *janitor) keepRows() {
	var rows <-chan time.Time // nil unless that work is scheduled
	for {
		select {
		case <-j.ctx.Done():
			return
		case <-j.wakeRows:
			if rows == nil {
				rows = time.After(rowDelay)
			}
			j.report(j.tidy(false))
			j.survey()
		case <-rows:
			rows = nil
			j.report(j.tidy(true))
		}
	}
}

func (j *janitor) keepHistory() {
	defer close(j.done)
	var removal, quiet <-chan time.Time // nil unless that work is scheduled
	for {
		select {
		case <-j.ctx.Done():
			return
		case <-j.wakeHistory:
			if removal == nil && j.s.State().Compacted > j.s.Swept() {
				removal = time.After(sweepDelay)
			}
		case <-quiet:
			done, err := j.reclaimIfQuiet()
			j.report(err)
			if quiet = nil; !done && err == nil {
				quiet = j.awaitQuiet()
			}
		case <-removal:
			removal = nil
			j.report(j.remove(false))
			if quiet == nil {
				quiet = j.awaitQuiet()
			}
			j.look() // more may have been compacted while remove was running
		case result := <-j.sweep:
			err := j.remove(true)
			j.report(err)
			result <- err
		}
	}
}

// report stops the store after an error, because the store cannot continue without the janitor. It
// ignores the error if the store is closing.
func (j *janitor) report(err error) {
	if err != nil && !errors.Is(err, kv.ErrClosed) {
		j.s.fail(fmt.Errorf("state: maintain history: %w", err))
	}
}

// tidy writes the rows of changed keys if there are many of them. If soon is true, a moderate
// number is enough.
func (j *janitor) tidy(soon bool) error {
	e, err := j.s.acquire()
	if err != nil {
		return err
	}
	defer e.release()
	if err := e.index.explore(); err != nil { // only a cache is missing; a failed write has stopped the engine
		j.s.notice(e, &err)
	}
	if b := e.index.backlog(); b == backlogSmall || b == backlogDue && !soon {
		return nil
	}
	return e.index.write()
}

// survey starts a survey if one is due and none is in progress.
func (j *janitor) survey() {
	if e := j.s.eng.Load(); e == nil || !e.index.surveyDue() || j.surveying.Load() {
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
		defer e.release()
		p := newPacer(j.ctx)
		err := e.index.survey(func() error {
			if j.s.eng.Load() != e {
				return kv.ErrClosed
			}
			return p.rest()
		})
		if j.s.notice(e, &err); err != nil && !errors.Is(err, kv.ErrClosed) {
			j.s.opts.Logger.Warn("state: could not read the keys, so creating new ones is slower", "error", err)
		}
	})
}

// pacer limits a loop to a third of a processor. If background work occupies all processors, Go runs
// the goroutines of callers only every 10 ms.
type pacer struct {
	ctx   context.Context
	began time.Time
}

func newPacer(ctx context.Context) *pacer { return &pacer{ctx, time.Now()} }

// rest sleeps if the loop has worked for a while. It returns the cause once the context is done.
func (p *pacer) rest() error {
	if worked := time.Since(p.began); worked >= time.Millisecond {
		select {
		case <-p.ctx.Done():
		case <-time.After(2 * min(worked, 50*time.Millisecond)):
		}
		p.began = time.Now()
	}
	return context.Cause(p.ctx)
}
