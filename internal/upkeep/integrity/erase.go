package integrity

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/member/timeouts"
)

// This file erases deleted values from this member's files, about once a day and after a scrub by
// hand. It runs on the scrubber's goroutine, and shares the turn of share.go, so that only one member
// at a time copies its state.
//
// It has its own due time. With the scrub's, a value would stay for more than a day, and for good in a
// program that never runs long enough to scrub.

const (
	// eraseInterval leaves two hours of a day for the history, the turn, and the erasure itself.
	eraseInterval = 22 * time.Hour
	// eraseRetry follows an erasure that could not finish.
	eraseRetry = 10 * time.Minute
	// eraseDelayAlone replaces startDelay for a store without peers, which has nothing to catch up on.
	eraseDelayAlone = 2 * time.Second
	// maxTurnWait limits the wait for the turn, which a member whose disk hangs may keep for good.
	maxTurnWait = 6 * time.Hour
)

// eraser is used only by the scrubber's goroutine.
type eraser struct {
	*scrubber
	record datadir.Erasure
	due    time.Time
}

// newEraser also returns the time until the first erasure.
func newEraser(s *scrubber) (*eraser, time.Duration) {
	e := &eraser{scrubber: s, record: s.cfg.Dir.Erasure()}
	delay := eraseDelayAlone
	if s.cfg.Dir.HasPeers() || s.cfg.Dir.State.State().Index == 0 {
		delay = startDelay
	}
	if age := time.Since(e.record.Began); age >= 0 { // otherwise, the clock was wrong
		delay = max(delay, eraseInterval-age)
	}
	e.due = time.Now().Add(delay)
	return e, delay
}

// scheduled erases what is due, and returns the time until the next call.
func (e *eraser) scheduled(ctx context.Context) time.Duration {
	const notErased = "could not erase deleted values"
	began := time.Now()
	err := e.inTurn(ctx)
	switch {
	case err == nil:
		e.cfg.Failing.Report(notErased, nil)
		e.due = began.Add(eraseInterval)
		return max(time.Until(e.due), eraseRetry)
	case ctx.Err() != nil, errors.Is(err, errGaveWay):
	case time.Since(e.due) < eraseInterval: // a long read or a backup is no fault
		e.cfg.Logger.Info(notErased+"; trying again later", "error", err)
	default:
		e.cfg.Failing.Report(notErased, err)
	}
	return eraseRetry
}

func (e *eraser) inTurn(ctx context.Context) error {
	dir := e.cfg.Dir
	if dir.State.State().Compacted == 0 { // all values are still in the history
		return nil
	}
	if err := e.unfit(); err != nil {
		return err
	}
	began := time.Now()
	e.cfg.dropResults(ctx)
	defer e.compares.turn.claimed.Store(false)
	if err := e.awaitTurn(ctx); err != nil {
		return err
	}
	next, err := e.eraseState(ctx, e.record.Next)
	if err == nil {
		err = e.finish(ctx, began)
	}
	if err != nil && next != e.record.Next {
		e.record.Next = next
		return errors.Join(err, dir.RecordErasure(e.record))
	}
	return err
}

// unfit returns why the files must stay as they are, because a repair may need them.
func (e *eraser) unfit() error {
	if err := e.report().Damage; err != nil {
		return err
	}
	return e.cfg.Dir.Require(condition.Grade.MaySend)
}

func (e *eraser) awaitTurn(ctx context.Context) error {
	for began := time.Now(); !e.compares.claimTurn(ctx) && time.Since(began) < maxTurnWait; {
		if e.callers.Load() > 0 {
			return errGaveWay
		}
		if err := wait.Pause(ctx, e.called, e.cfg.takes(timeouts.CompareChains)); err != nil {
			return err
		}
	}
	return nil
}

// dropResults commits a write that changes no key. The state keeps the results of a member's latest
// batch, which may contain values, until that member's next batch. A client's results also expire, but
// only when an entry is applied. Without a leader, the results stay until the next erasure.
func (c *Config) dropResults(ctx context.Context) {
	if leader, _, _ := c.Node.Leader(); leader == "" || c.Dir.State.State().Compacted == 0 {
		return
	}
	limit, cancel := context.WithTimeout(ctx, c.allows(timeouts.NewEntry))
	defer cancel()
	c.WriteNothing(limit)
}

func (e *eraser) eraseState(ctx context.Context, from uint64) (next uint64, err error) {
	began := time.Now()
	if next, err = e.cfg.Dir.State.Erase(ctx, from); err == nil {
		e.cfg.Logger.Info("erased deleted values", "took", time.Since(began))
	}
	return next, err
}

// finish deletes the log's entries from before the previous erasure, which a quiet store would keep for
// good. Newer ones stay for followers that are down. The log deletes only whole files, so finish also
// begins a new one.
func (e *eraser) finish(ctx context.Context, began time.Time) error {
	dir := e.cfg.Dir
	if err := e.unfit(); err != nil {
		return err
	}
	if err := e.cfg.Node.TrimLog(e.record.LogFile, 0, dir.Flush); err != nil {
		return fmt.Errorf("shorten the log: %w", err)
	}
	logFile, err := dir.EndLogFile()
	if err != nil {
		return err
	}
	e.cfg.dropResults(ctx) // its entry begins that file
	done := datadir.Erasure{Began: began, LogFile: logFile}
	if err := dir.RecordErasure(done); err != nil {
		return err
	}
	e.record = done
	return nil
}

// byHand follows a requested scrub that has passed. It does not wait for the turn, but scheduled
// erasures wait for it.
func (e *eraser) byHand(ctx context.Context) error {
	if e.cfg.Dir.State.State().Compacted == 0 {
		return nil
	}
	e.compares.turn.claimed.Store(true)
	defer e.compares.turn.claimed.Store(false)
	e.cfg.dropResults(ctx)
	if _, err := e.eraseState(ctx, 0); err != nil {
		return fmt.Errorf("the files are intact, but may still contain deleted values: %w", err)
	}
	return nil
}
