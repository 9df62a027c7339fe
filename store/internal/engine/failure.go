package engine

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"syscall"
)

// ErrLeft means that Pebble has failed and cannot be closed.
var ErrLeft = errors.New("the failed storage engine cannot be closed and will stay open until the process exits")

// failure records that Pebble cannot continue. Pebble expects the process to exit, but only
// the member stops. The engine cannot be closed, because Pebble would wait for the failed work.
type failure struct {
	report func(error)
	once   sync.Once
	err    error         // the first error; set before ch is closed
	ch     chan struct{} // closed on the first error
}

func (f *failure) set(err error) {
	f.once.Do(func() {
		f.err = err
		close(f.ch)
	})
	f.report(f.err)
}

// park reports err and never returns. Readers hang if the caller holds Pebble's mutex.
func (f *failure) park(err error) {
	f.set(err)
	select {}
}

// IsErrno reports whether err comes from the operating system.
func IsErrno(err error) bool {
	_, ok := errors.AsType[syscall.Errno](err)
	return ok
}

// WhileWell runs fn, but stops waiting for it once the engine has failed, because a parked
// goroutine may hold the lock of Pebble's manifest forever.
func (e *Engine) WhileWell(fn func() error) error {
	done := make(chan error, 1)
	e.workers.Go(func() { done <- fn() })
	select {
	case err := <-done:
		return err
	case <-e.failed.ch:
		return e.failed.err
	}
}

// HasFailed reports whether the engine has failed, in which case it cannot be closed.
func (e *Engine) HasFailed() bool {
	select {
	case <-e.failed.ch:
		return true
	default:
		return false
	}
}

// Failure returns why the engine has failed. It may be called only after HasFailed has returned
// true.
func (e *Engine) Failure() error { return e.failed.err }

// pebbleLog forwards Pebble's messages to the logger.
type pebbleLog struct {
	log    *slog.Logger
	failed *failure
}

func (l pebbleLog) Infof(string, ...any) {} // too detailed: these messages are about individual files

func (l pebbleLog) Errorf(format string, args ...any) {
	l.log.Error("state: " + fmt.Sprintf(format, args...))
}

// Fatalf must not return.
func (l pebbleLog) Fatalf(format string, args ...any) {
	err := fmt.Errorf("state: "+format, args...)
	for _, arg := range args {
		if cause, ok := arg.(error); ok {
			err = fmt.Errorf("state: %w", cause)
		}
	}
	l.failed.park(err)
}
