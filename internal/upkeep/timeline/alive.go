package timeline

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/wait"
)

// This file keeps empty replicas from restoring beside a cluster that they cannot see. A sign of life is an object with
// a random name. Only the appearance of new names counts, so no clocks are compared.

const (
	aliveDir  = "alive/"
	signEvery = 10 * time.Second
	// Silence is how long founders wait after the last sign of life.
	Silence = 30 * time.Second
	// signPatience limits each call, so that one which hangs leaves time for others.
	signPatience = 5 * time.Second
	// listSignsEvery is how often founders look for signs.
	listSignsEvery = 2 * time.Second
)

func signName() string { return aliveDir + rand.Text() }

func putSign(ctx context.Context, b *bucket, name string) error {
	ctx, cancel := context.WithTimeout(ctx, signPatience)
	defer cancel()
	return b.putBytes(ctx, name, mark)
}

func listSigns(ctx context.Context, b *bucket) (names []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, signPatience)
	defer cancel()
	err = b.list(ctx, aliveDir, "", func(o archive.Object) error {
		names = append(names, o.Name)
		return nil
	})
	return names, err
}

// leaveSigns leaves signs of life until ctx is done. The newest one stays.
func (l *leader) leaveSigns(ctx context.Context) {
	b := &bucket{inner: l.bucket.inner}
	var old []string
	var sweepAt time.Time // when to look for the signs of others, and for those that were not deleted
	for pause := time.Duration(0); wait.Pause(ctx, nil, pause) == nil; {
		began, name := time.Now(), signName()
		if pause = time.Second; l.knownClaims().retired[l.Status().Timeline] || !l.report(ctx, signTask, putSign(ctx, b, name)) {
			continue
		}
		if began.After(sweepAt) {
			if all, err := listSigns(ctx, b); err == nil {
				old, sweepAt = all, began.Add(longestPruneInterval)
			}
		}
		deleting, cancel := context.WithDeadline(ctx, began.Add(signEvery))
		for _, o := range old {
			if o != name && b.delete(deleting, o) != nil { // pruning reports a bucket that refuses to delete
				break
			}
		}
		cancel()
		old, pause = []string{name}, time.Until(began.Add(signEvery))
	}
}

// listener looks for signs of life.
type listener struct {
	bucket *bucket
	known  map[string]bool
}

var errAlive = errors.New("a cluster that this member cannot see has left a sign of life in the archive")

// heard returns errAlive if there is a sign that it has not seen before.
func (s *listener) heard(ctx context.Context) error {
	names, err := listSigns(ctx, s.bucket)
	for _, name := range names {
		if !s.known[name] {
			s.known[name], err = true, errAlive
		}
	}
	return err
}

// awaitSilence returns once all listings for the given time have shown no new sign. It tells why it waits.
func (s *listener) awaitSilence(ctx context.Context, silence time.Duration, waits func(error)) error {
	s.heard(ctx) // old signs, and errors, count below
	waits(fmt.Errorf("it restores from the archive once that has shown no sign of life for %v", Silence))
	for end := time.Now().Add(silence); ; {
		if err := wait.Pause(ctx, nil, listSignsEvery); err != nil {
			return err
		}
		if err := s.heard(ctx); err != nil {
			waits(fmt.Errorf("it restores from the archive after %v of silence, but: %w", Silence, err))
			end = time.Now().Add(silence)
		} else if !time.Now().Before(end) {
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
