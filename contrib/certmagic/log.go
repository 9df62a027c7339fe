package replkvcertmagic

import (
	"cmp"
	"context"
	"log/slog"
	"sync/atomic"
	"time"
)

const (
	longWait = 3 * time.Second  // after which a call logs why it waits, and again whenever its wait has doubled
	logPause = 10 * time.Second // between two lines with the same message, because thousands of calls may wait together
)

// due reports whether a line of the given kind may be logged.
func (s *Storage) due(kind string) bool {
	now := time.Now()
	last, logged := s.logged.LoadOrStore(kind, now)
	return !logged || (now.Sub(last.(time.Time)) >= logPause && s.logged.CompareAndSwap(kind, last, now))
}

func (s *Storage) logger() *slog.Logger { return cmp.Or(s.Logger, slog.Default()) }

func (s *Storage) warn(message string, args ...any) {
	if s.due(message) {
		s.logger().Warn(message, args...)
	}
}

// watch logs why a call waits, until done is called.
func (s *Storage) watch(op, name string) (done func()) {
	began := time.Now()
	var ended atomic.Bool
	var report func()
	report = func() {
		if ended.Load() {
			return
		}
		if s.due(op) {
			s.explain(op, name, time.Since(began))
		}
		time.AfterFunc(time.Since(began), report)
	}
	first := time.AfterFunc(longWait, report)
	return func() {
		ended.Store(true)
		first.Stop()
	}
}

// explain probes the store, because a call that is still in its first attempt has no error to show.
func (s *Storage) explain(op, name string, waited time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	log := s.logger().With("call", op, "name", name, "for", waited.Round(time.Second).String())
	switch err := s.quorum.probe(ctx); {
	case err != nil:
		log.Warn("a storage call is waiting for the store's quorum", "error", err)
	case op == "lock":
		log.Info("a storage call is waiting for the holder of a lock")
	default:
		log.Warn("a storage call is waiting for a slow store; check the members' disks")
	}
}
