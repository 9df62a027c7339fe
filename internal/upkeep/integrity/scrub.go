package integrity

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/transfer"
	"github.com/replkv/replkv/kv"
)

// ScrubStatus is described by replkv.ScrubStatus.
type ScrubStatus struct {
	Running               bool
	DoneBytes, TotalBytes int64
	Passed                time.Time
	Damage                error
}

const (
	// scrubBytesPerSecond limits how fast a scrub reads while there are callers.
	scrubBytesPerSecond = 16 << 20
	// startDelay is the time after a start in which a member scrubs only after damage, because it
	// may need its disk to catch up.
	startDelay = 10 * time.Minute
	// retryPause follows a scrub that could not finish.
	retryPause = time.Minute
	// never is a delay that does not end.
	never time.Duration = -1
)

// firstScrub returns the time from the start to the first scrub. It counts from the last one, which
// has the given age, so that restarts do not put it off.
func firstScrub(interval, age time.Duration, damaged bool) time.Duration {
	switch {
	case damaged:
		return 0
	case interval < 0:
		return never
	}
	return max(interval-max(0, age), min(interval, startDelay)) // the clock may have been set back
}

// nextScrub returns the time from a scrub with the given result to the next.
func nextScrub(interval time.Duration, result error) time.Duration {
	if !finished(result) {
		return retryPause
	}
	return max(interval, never)
}

func finished(result error) bool { return result == nil || errors.Is(result, kv.ErrCorrupt) }

// scrubber runs one scrub at a time.
type scrubber struct {
	cfg         *Config
	rate        *transfer.Rate
	compares    *comparer
	damageFound chan<- struct{}             // signaled when a scrub has found damage or a difference
	status      atomic.Pointer[ScrubStatus] // without Damage; only run replaces it
	requests    chan chan error
	called      chan struct{} // ends the pause of a scheduled scrub; capacity 1
	callers     atomic.Int32  // how many are waiting to send a request
}

func newScrubber(cfg *Config, rate *transfer.Rate, compares *comparer, found chan<- struct{}) *scrubber {
	s := &scrubber{cfg: cfg, rate: rate, compares: compares, damageFound: found, called: make(chan struct{}, 1), requests: make(chan chan error)}
	s.status.Store(&ScrubStatus{Passed: cfg.Dir.Scrubbed})
	return s
}

func (s *scrubber) report() ScrubStatus {
	status := *s.status.Load()
	status.Damage = cmp.Or(s.cfg.Dir.Damage(), s.cfg.Dir.EarlierDamage())
	return status
}

func (s *scrubber) now(ctx context.Context) error {
	result := make(chan error, 1)
	if err := s.request(ctx, result); err != nil {
		return err
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (s *scrubber) request(ctx context.Context, result chan error) error {
	s.callers.Add(1)
	defer s.callers.Add(-1)
	wait.Wake(s.called)
	select {
	case s.requests <- result:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// run scrubs and erases until ctx is done.
func (s *scrubber) run(ctx context.Context) {
	eraser, delay := newEraser(s)
	eraseDue := time.After(delay)
	scrubDue := after(firstScrub(s.cfg.ScrubInterval, time.Since(s.cfg.Dir.Scrubbed), s.cfg.Dir.EarlierDamage() != nil))
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-eraseDue:
			eraseDue = time.After(eraser.scheduled(ctx))
		case <-scrubDue:
			scrubDue = s.schedule(ctx, s.scrub(ctx, s.compareOrAccept))
		case result := <-s.requests:
			err := s.scrub(ctx, s.compareNow)
			scrubDue = s.schedule(ctx, err)
			if err == nil {
				err = eraser.byHand(ctx)
			}
			result <- err
		}
	}
}

// schedule reports a scrub that could not finish, and returns when the next one is due.
func (s *scrubber) schedule(ctx context.Context, result error) <-chan time.Time {
	failure := result
	if finished(result) || errors.Is(result, errGaveWay) || ctx.Err() != nil {
		failure = nil
	}
	s.cfg.Failing.Report("could not finish a scrub", failure)
	return after(nextScrub(s.cfg.ScrubInterval, result))
}

func after(delay time.Duration) <-chan time.Time {
	if delay == never {
		return nil
	}
	return time.After(delay)
}

func (s *scrubber) compareNow(ctx context.Context) error {
	_, err := s.compares.data(ctx, toVerify)
	return err
}

// scrub verifies the files, and then calls compare.
func (s *scrubber) scrub(ctx context.Context, compare func(context.Context) error) error {
	dir := s.cfg.Dir
	status := *s.status.Load()
	began := time.Now()
	publish := func() { s.status.Store(new(status)) }
	defer publish()
	status.Running = true
	status.DoneBytes = 0
	status.TotalBytes = 0
	publish()
	err := dir.Scrub(func(done, total int64) error {
		read := max(0, done-status.DoneBytes) // done starts again if a snapshot replaces the state
		status.DoneBytes, status.TotalBytes = done, total
		publish()
		return cmp.Or(s.rate.Wait(ctx, int(min(read, 1<<30))), context.Cause(ctx))
	})
	if err == nil {
		err = compare(ctx)
	}
	if finished(err) {
		s.compares.turn.passed.Store(false)
	}
	status.Running = false
	var unrecorded error
	switch {
	case err == nil:
		status.Passed = time.Now()
		s.cfg.Logger.Info("the scrub found no damage", "bytes", status.TotalBytes, "took", time.Since(began))
		unrecorded = dir.RecordPassed(status.Passed)
	case errors.Is(err, kv.ErrCorrupt):
		s.cfg.Logger.Error("the scrub found damage or a difference", "error", err)
		if dir.Damage() != nil || s.compares.dispute() != nil { // a member that is outvoted keeps its own record
			unrecorded = dir.RecordDamage()
		}
		wait.Wake(s.damageFound)
	}
	if unrecorded != nil {
		s.cfg.Logger.Warn("could not record the result of the scrub", "error", unrecorded)
	}
	return err
}
