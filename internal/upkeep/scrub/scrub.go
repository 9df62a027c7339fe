// Package scrub decides when a member verifies its files, and remembers the result.
package scrub

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/kv"
)

// Config is what a Scrubber needs.
type Config struct {
	Interval time.Duration // between the ends of two scrubs; negative: only on request and for suspect files
	Passed   time.Time     // when the last scrub found no damage; zero if none has
	Suspect  bool          // damage was found before this start

	// Verify verifies the files, and returns kv.ErrCorrupt for damage. It ends if progress fails.
	Verify func(progress func(done, total int64) error) error
	// Compare compares the members, and returns kv.ErrCorrupt for a difference.
	Compare func(ctx context.Context) error
	// Found is called when a scrub has found either.
	Found func()
	// Ended is called after each scrub, with why it could not finish, or nil.
	Ended func(error)
	// Pace waits until n more bytes may be read.
	Pace func(ctx context.Context, n int) error
	// RecordPassed and RecordSuspect store the result for the next start.
	RecordPassed  func(at time.Time) error
	RecordSuspect func() error
	Logger        *slog.Logger
}

// Status describes the current or the last scrub.
type Status struct {
	Running               bool
	DoneBytes, TotalBytes int64
	Passed                time.Time
	Suspect               bool // Config.Suspect, until a scrub has verified the files
}

const (
	// settling is the time after a start in which a member only scrubs suspect files, because it may need
	// its disk to catch up.
	settling = 10 * time.Minute
	// retryPause follows a scrub that could not finish.
	retryPause = time.Minute
)

// Scrubber runs one scrub at a time.
type Scrubber struct {
	cfg      Config
	status   atomic.Pointer[Status] // only Run replaces it
	requests chan chan error
}

// New returns a Scrubber, which does nothing until Run is called.
func New(cfg Config) *Scrubber {
	s := &Scrubber{cfg: cfg, requests: make(chan chan error)}
	s.status.Store(&Status{Passed: cfg.Passed, Suspect: cfg.Suspect})
	return s
}

// Status never blocks.
func (s *Scrubber) Status() Status { return *s.status.Load() }

// Now returns the result of a scrub that begins after the call. If ctx is done first, Now returns its
// cause, and a scrub that has begun goes on.
func (s *Scrubber) Now(ctx context.Context) error {
	result := make(chan error, 1)
	select {
	case s.requests <- result:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Run scrubs until ctx is done.
func (s *Scrubber) Run(ctx context.Context) {
	due := s.first()
	for {
		result := make(chan error, 1)
		select {
		case <-ctx.Done():
			return
		case <-due:
		case result = <-s.requests:
		}
		err := s.scrub(ctx)
		result <- err
		switch {
		case err == nil, errors.Is(err, kv.ErrCorrupt):
			s.cfg.Ended(nil)
			due = s.scheduled(s.cfg.Interval)
		case ctx.Err() == nil:
			s.cfg.Ended(err)
			due = time.After(retryPause)
		}
	}
}

// first returns when the first scrub is due. It counts from the last one, so that restarts do not put it off.
func (s *Scrubber) first() <-chan time.Time {
	if s.cfg.Suspect {
		return time.After(0)
	}
	age := max(0, time.Since(s.cfg.Passed)) // the clock may have been set back
	return s.scheduled(max(s.cfg.Interval-age, min(s.cfg.Interval, settling)))
}

// scheduled is time.After, but never fires if regular scrubs are off.
func (s *Scrubber) scheduled(d time.Duration) <-chan time.Time {
	if s.cfg.Interval < 0 {
		return nil
	}
	return time.After(d)
}

// scrub verifies the files and compares the members once. A scrub that cannot finish changes neither Passed nor Suspect.
func (s *Scrubber) scrub(ctx context.Context) error {
	status, began := s.Status(), time.Now()
	publish := func() { s.status.Store(new(status)) }
	defer publish()
	status.Running, status.DoneBytes, status.TotalBytes = true, 0, 0
	publish()
	err := s.cfg.Verify(func(done, total int64) error {
		read := max(0, done-status.DoneBytes) // done starts again if a snapshot replaces the state
		status.DoneBytes, status.TotalBytes = done, total
		publish()
		if err := s.cfg.Pace(ctx, int(min(read, 1<<30))); err != nil {
			return err
		}
		return context.Cause(ctx)
	})
	if err == nil || errors.Is(err, kv.ErrCorrupt) {
		status.Suspect = false
		publish()
	}
	if err == nil {
		err = s.cfg.Compare(ctx)
	}
	status.Running = false
	var unrecorded error
	switch {
	case err == nil:
		status.Passed = time.Now()
		s.cfg.Logger.Info("the scrub found no damage", "bytes", status.TotalBytes, "took", time.Since(began))
		unrecorded = s.cfg.RecordPassed(status.Passed)
	case errors.Is(err, kv.ErrCorrupt):
		s.cfg.Logger.Error("the scrub found damage or a difference", "error", err)
		unrecorded = s.cfg.RecordSuspect()
		s.cfg.Found()
	}
	if unrecorded != nil {
		s.cfg.Logger.Warn("could not record the result of the scrub", "error", unrecorded)
	}
	return err
}
