// Package failing keeps track of the background work of a member that fails. It paces the retries,
// logs the errors at a modest rate, and lists those that last.
package failing

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
)

const (
	// lasting is how long work must keep failing before it is listed.
	lasting = 10 * time.Second
	// logEvery is the least time between two warnings about the same work.
	logEvery = time.Minute
	// A pause before a retry is as long as the work has been failing, within these limits.
	minPause, maxPause = time.Second, time.Minute
	// forgetAfter ends a failure of work that is no longer attempted.
	forgetAfter = 15 * time.Minute
)

// Failure is work that keeps failing.
type Failure struct {
	What  string
	Err   error // of the latest attempt
	Since time.Time
}

// Board records the outcomes of background work. It is safe for concurrent use.
//
// Each kind of work is identified by a constant text that says what has failed, such as "could not
// compact history".
type Board struct {
	log *slog.Logger

	mu sync.Mutex // protects by and its values
	by map[string]*work
}

type work struct {
	Failure           // Err is nil after a success
	latest  time.Time // of the attempts that failed
	logged  time.Time
}

func (w *work) fails() bool { return w != nil && w.Err != nil && time.Since(w.latest) < forgetAfter }

func (w *work) retryAt() time.Time {
	return w.latest.Add(min(max(w.latest.Sub(w.Since), minPause), maxPause))
}

// NewBoard returns a Board that logs to log.
func NewBoard(log *slog.Logger) *Board { return &Board{log: log, by: map[string]*work{}} }

// Report records the outcome of an attempt. err is nil if it succeeded or is no longer needed.
func (b *Board) Report(what string, err error) {
	switch w, news := b.record(what, err); {
	case !news:
	case err != nil:
		b.log.Warn(what, "error", err, "for", time.Since(w.Since).Round(time.Second))
	default:
		b.log.Info("a background failure has ended", "failure", what)
	}
}

// ReportWait is like Report, for work that waits for other members to start. Such a wait is normal,
// so it gets a warning only once it has lasted for a minute. why is nil when the wait is over.
func (b *Board) ReportWait(what string, why error) {
	switch w, news := b.record(what, why); {
	case !news || why == nil:
	case time.Since(w.Since) < logEvery:
		b.log.Info(what, "why", why)
	default:
		b.log.Warn(what, "error", why, "for", time.Since(w.Since).Round(time.Second))
	}
}

// Drop forgets a failure of work that has passed to another member.
func (b *Board) Drop(what string) { b.record(what, nil) }

// record also reports whether the outcome is worth logging.
func (b *Board) record(what string, err error) (_ Failure, news bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	w := b.by[what]
	if err == nil {
		if w == nil || w.Err == nil {
			return Failure{}, false
		}
		w.Err = nil
		return w.Failure, !w.logged.Before(w.Since)
	}
	now := time.Now()
	if w == nil {
		w = &work{Failure: Failure{What: what}}
		b.by[what] = w
	}
	if !w.fails() {
		w.Since = now
	}
	w.Err, w.latest = err, now
	if news = now.Sub(w.logged) >= logEvery; news {
		w.logged = now
	}
	return w.Failure, news
}

// Pause returns how long to wait before the next attempt. It is 0 unless the work has just failed.
func (b *Board) Pause(what string) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if w := b.by[what]; w.fails() {
		return max(0, time.Until(w.retryAt()))
	}
	return 0
}

// Retry calls try, with pauses, until it succeeds or ctx is done.
func (b *Board) Retry(ctx context.Context, what string, try func() error) {
	for {
		err := try()
		if ctx.Err() != nil {
			return
		}
		b.Report(what, err)
		if err == nil {
			return
		}
		if wait.Pause(ctx, nil, b.Pause(what)) != nil {
			return
		}
	}
}

// Lasting returns the work that has kept failing for a while, ordered by What.
func (b *Board) Lasting() (list []Failure) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, w := range b.by {
		if w.fails() && w.latest.Sub(w.Since) >= lasting {
			list = append(list, w.Failure)
		}
	}
	slices.SortFunc(list, func(a, b Failure) int { return strings.Compare(a.What, b.What) })
	return list
}
