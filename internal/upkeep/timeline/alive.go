package timeline

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/upkeep/catalog"
)

// This file keeps empty replicas from restoring beside a cluster that they cannot see. A sign of life is an object with
// a random name. Only the appearance of new names counts, so no clocks are compared.

const (
	aliveDir  = "alive/"
	signEvery = 10 * time.Second
	// signPatience limits the upload of a sign, so that one which hangs leaves time for others.
	signPatience = 5 * time.Second
	// listSignsEvery is how often founders look for signs.
	listSignsEvery = 2 * time.Second
	// mostSigns is what a leader leaves in six days. A restore lists them about six times.
	mostSigns = 50_000
)

func signName() string { return aliveDir + rand.Text() }

func putSign(ctx context.Context, b *bucket, name string) error {
	ctx, cancel := context.WithTimeout(ctx, signPatience)
	defer cancel()
	return b.putBytes(ctx, name, catalog.Mark)
}

// listSigns returns up to most names. It has no limit of time, because signs pile up in a bucket that refuses to delete.
func listSigns(ctx context.Context, b *bucket, most int) (names []string, err error) {
	err = b.list(ctx, aliveDir, "", func(o archive.Object) error {
		if names = append(names, o.Name); len(names) == most {
			return errEnough
		}
		return nil
	})
	return names, err
}

// signer leaves the signs of one writer. The newest one stays.
type signer struct {
	bucket *bucket
	mu     sync.Mutex // protects the fields below
	newest string
	old    []string
}

func (s *signer) sign(ctx context.Context) error {
	name := signName()
	if err := putSign(ctx, s.bucket, name); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.newest != "" {
		s.old = append(s.old, s.newest)
	}
	s.newest = name
	return nil
}

// tidy deletes this signer's older signs, and those among others that are not its newest. It stops at the first error.
func (s *signer) tidy(ctx context.Context, others []string) error {
	s.mu.Lock()
	newest, names := s.newest, append(s.old, others...)
	s.old = nil
	s.mu.Unlock()
	return s.bucket.deleteAll(ctx, slices.DeleteFunc(names, func(name string) bool { return name == newest }))
}

// leaveSigns leaves signs of life until ctx is done.
func (w *writer) leaveSigns(ctx context.Context) {
	for pause, swept := time.Duration(0), false; wait.Pause(ctx, nil, pause) == nil; {
		began := time.Now()
		if pause = time.Second; !w.isCurrent() || !w.report(ctx, signTask, w.signs.sign(ctx)) {
			continue
		}
		if w.leads() && !swept {
			swept = true
			w.jobs.Go(func() { w.sweepSigns(ctx) })
		}
		deleting, cancel := context.WithDeadline(ctx, began.Add(signEvery))
		w.signs.tidy(deleting, nil) // sweepSigns finds what is left
		cancel()
		pause = time.Until(began.Add(signEvery))
	}
}

// isCurrent reports whether founders should not restore beside this member. One that does not lead must know from the claims
// that none have.
func (w *writer) isCurrent() bool {
	all, _ := w.knownClaims()
	own := w.Status().Timeline
	return !all.Retired[own] && (w.leads() || own != "" && w.Report().Superseded == nil)
}

// sweepSigns deletes the signs of others, and raises an alarm if too many cannot be deleted.
func (w *writer) sweepSigns(ctx context.Context) {
	for pause := time.Duration(0); wait.Pause(ctx, nil, pause) == nil; {
		names, err := listSigns(ctx, w.signs.bucket, mostSigns)
		if pause = time.Minute; err != nil {
			continue
		}
		var pile catalog.Alarm
		if err := w.signs.tidy(ctx, names); err != nil && len(names) == mostSigns {
			pile = catalog.Alarm{Err: fmt.Errorf("%d or more signs of life have piled up in the archive, and slow down a restore: %w", mostSigns, err),
				Advice: "allow the members to delete below " + aliveDir + " in the archive, or add a lifecycle rule that does so after a day"}
		} else if len(names) < mostSigns {
			pause = longestPruneInterval
		}
		if pile.Err != nil {
			pause = 10 * time.Minute
		}
		w.update(func(*archive.Status) { w.pile = pile })
	}
}

// listener looks for signs of life. A cluster without RestoreEmpty leaves none, so its claims and uploads count too.
type listener struct {
	*reader
	line     string                 // see archive.Config.Timeline
	founding atomic.Pointer[string] // the timeline that this member claims, or nil
	known    map[string]bool        // the names of signs and claims
	ends     map[string]uint64      // the newest entry of each timeline
}

func newListener(cfg archive.Config) *listener {
	return &listener{reader: &reader{bucket: &bucket{inner: cfg.Bucket}}, line: cfg.Timeline, known: map[string]bool{}, ends: map[string]uint64{}}
}

var errAlive = errors.New("a cluster that this member cannot see has left a sign of life in the archive")

// heard returns errAlive if there is a sign that it has not seen before.
func (s *listener) heard(ctx context.Context) error {
	names, err := listSigns(ctx, s.bucket, math.MaxInt)
	for _, name := range names {
		if !s.known[name] {
			s.known[name], err = true, errAlive
		}
	}
	if written := s.written(ctx); err == nil || errors.Is(written, errAlive) {
		return written
	}
	return err
}

// written returns errAlive if a timeline has a claim or an entry that it has not seen before.
func (s *listener) written(ctx context.Context) error {
	all, err := s.claims(ctx)
	if err != nil {
		return err
	}
	own := s.founding.Load()
	names := slices.DeleteFunc(all.Concerning(s.line), func(name string) bool { return own != nil && name == *own })
	type end struct {
		index uint64
		err   error
	}
	var alive error
	for i, end := range wait.All(names, func(name string) end {
		t, err := s.tip(ctx, all, name, s.ends[name]+1, catalog.AnyIndex)
		if err != nil || t.Furthest() == nil {
			return end{err: err}
		}
		return end{index: t.Furthest().Index}
	}) {
		name := names[i]
		grown := end.index > s.ends[name]
		s.ends[name], err = max(s.ends[name], end.index), cmp.Or(err, end.err)
		for _, claim := range all.Files[name] {
			grown, s.known[claim.Name] = grown || !s.known[claim.Name], true
		}
		if grown {
			alive = fmt.Errorf("%w: it writes the timeline %s", errAlive, name)
		}
	}
	return cmp.Or(alive, err)
}

// awaitSilence returns once all listings for the given time have shown no new sign. It tells why it waits.
func (s *listener) awaitSilence(ctx context.Context, silence time.Duration, waits func(error)) error {
	s.heard(ctx) // old signs, and errors, count below
	waits(fmt.Errorf("it restores from the archive once that has shown no sign of life for %v", catalog.Silence))
	for end := time.Now().Add(silence); ; {
		if err := wait.Pause(ctx, nil, listSignsEvery); err != nil {
			return err
		}
		began := time.Now()
		if err := s.heard(ctx); err != nil {
			waits(fmt.Errorf("it restores from the archive after %v of silence, but: %w", catalog.Silence, err))
			end = time.Now().Add(silence)
		} else if !began.Before(end) {
			return nil
		}
	}
}

// exclusively runs fn while it leaves signs. It fails if anybody else does so meanwhile. Of two callers, at least one sees
// the other, because each lists after its own first sign.
func (s *listener) exclusively(ctx context.Context, fn func(context.Context) error) error {
	sign := func(ctx context.Context) error {
		name := signName()
		s.known[name] = true
		return errors.Join(putSign(ctx, s.bucket, name), s.heard(ctx))
	}
	if err := sign(ctx); err != nil {
		return err
	}
	during, cancel := context.WithCancelCause(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for wait.Pause(during, nil, signEvery) == nil {
			if errors.Is(sign(during), errAlive) {
				cancel(errAlive)
			}
		}
	}()
	err := fn(during)
	cancel(nil)
	if <-done; errors.Is(context.Cause(during), errAlive) {
		return errAlive
	}
	if err != nil {
		return err
	}
	return s.heard(ctx)
}
