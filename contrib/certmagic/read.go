package replkvcertmagic

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/replkv/replkv/kv"
)

var (
	errUnknown = errors.New("the store does not answer, and this process has not read the file")
	errBehind  = errors.New("the member's copy lacks a write of this process")
)

// emptyRevision is the revision of a store in which nothing has been written.
const emptyRevision = 1

// need says what a caller of value does without an answer from the store.
type need struct {
	unknown error // is returned for a file that memory lacks; nil makes the call wait
	content bool  // the caller decides by the content, and not only by the existence
}

// value returns a file's value, or kv.ErrNotFound. It brings memory as far up to date as the store
// allows in time, and answers from there.
func (s *Storage) value(ctx context.Context, name string, n need) ([]byte, error) {
	if value := s.locks.heldBack(name); value != nil {
		return value, nil
	}
	current := func(ctx context.Context) error { return s.fetch(ctx, name, &s.quorum) }
	err := repeat(ctx, func(ctx context.Context) error {
		if authorityLock(name) != "" && s.completesOldPair(name) { // another caller may have taken a lock since the first file
			return nil
		}
		held, minRevision := s.locks.cover(ctx, name)
		if held {
			return s.whileHeld(ctx, name, func(ctx context.Context) error {
				if err := s.saveIssued(ctx, name); err != nil {
					return err
				}
				return current(ctx)
			})
		}
		if currentOrNothing(name) {
			return giveUp(s.quorum.attempt(ctx, probeTimeout, current))
		}
		if minRevision == 0 && s.completesOldPair(name) {
			return nil
		}
		fresh, err := s.refresh(ctx, name, minRevision == 0)
		if n.content && opensPair(name) {
			s.notePair(name, fresh)
		}
		if err == nil || ctx.Err() != nil {
			return err
		}
		v := s.memory.get(name)
		outdated := v.rev < minRevision // an old certificate or a miss from before the lock would cause a second order
		switch {
		case outdated && n.content && v.value != nil:
			return ErrLockLost
		case v.value != nil, serving(name) && v.rev > 0 && !outdated:
			s.warn("the store does not answer in time, so reads use this server's copy or memory", "file", name, "error", err)
			return nil
		case !temporary(err):
			return err
		case n.unknown != nil:
			return n.unknown
		}
		return s.quorum.attempt(ctx, 0, current)
	})
	if err != nil {
		return nil, err
	}
	if value := s.memory.get(name).value; value != nil {
		return value, nil
	}
	return nil, kv.ErrNotFound
}

// whileHeld is an attempt that ends, with a temporary error, once no lock covers the name.
func (s *Storage) whileHeld(ctx context.Context, name string, do func(context.Context) error) error {
	covered, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		defer cancel()
		for held := true; held; held, _ = s.locks.cover(ctx, name) {
			select {
			case <-covered.Done():
				return
			case <-time.After(lockCheck):
			}
		}
	}()
	err := s.quorum.attempt(covered, lockedTimeout, do)
	if err != nil && covered.Err() != nil && ctx.Err() == nil {
		return kv.ErrNoLeader
	}
	return err
}

// refresh fetches a file from the quorum, or otherwise from a member's copy. It returns the error
// of the quorum. If optional is set, it may leave a known certificate as it is.
func (s *Storage) refresh(ctx context.Context, name string, optional bool) (fresh bool, err error) {
	timeout := copyTimeout
	known := serving(name) && s.memory.get(name).rev > 0
	if known && optional {
		if s.budget.exhausted() {
			return false, ctx.Err()
		}
		defer s.budget.charge(time.Now())
	}
	if known || within(name, "ocsp") || handshake(ctx) != nil {
		timeout = briefTimeout
	}
	err = s.quorum.try(ctx, briefTimeout, func(ctx context.Context) error { return s.fetch(ctx, name, &s.quorum) })
	if temporary(err) {
		s.copy.try(ctx, timeout, func(ctx context.Context) error { return s.fetch(ctx, name, &s.copy) })
	}
	return err == nil, err
}

// notePair records whether the first file of a pair was answered without the quorum. The caller
// loads the other one next, and a newer version of that would not match.
func (s *Storage) notePair(name string, fresh bool) {
	if fresh || s.memory.get(name).value == nil {
		s.oldPairs.Delete(sibling(name, ""))
	} else {
		s.oldPairs.Store(sibling(name, ""), time.Now())
	}
}

// completesOldPair reports whether memory should answer, because it has just answered for the first
// file of that pair.
func (s *Storage) completesOldPair(name string) bool {
	at, noted := s.oldPairs.Load(sibling(name, ""))
	return noted && time.Since(at.(time.Time)) < time.Second && bundle(name) != nil && !opensPair(name) && s.memory.get(name).value != nil
}

// fetch reads a file into memory. It reads the whole bundle at one revision, so that memory never
// has a key beside another's certificate. The copy of a member that has not joined or been restored
// has at most emptyRevision, and leaves the file unknown.
func (s *Storage) fetch(ctx context.Context, name string, from *source) error {
	values, keys := bundle(name), kv.Prefix(files+sibling(name, "."))
	if values == nil {
		values, keys = draft{name: nil}, kv.Key(files+name)
	}
	var rev, seen kv.Revision
	if from == &s.quorum {
		seen, _ = s.memory.revisions()
	}
	for item, err := range s.store.Scan(ctx, keys, from.age, kv.ReadAt(&rev)) {
		if err != nil {
			return err
		}
		values[strings.TrimPrefix(item.Key, files)] = append([]byte{}, item.Value...)
	}
	if from == &s.quorum || rev > emptyRevision {
		s.memory.record(values, rev, seen, false)
	}
	return nil
}

// readDir calls do with the options of a linearizable read, or with those for a member's copy that
// has this process's writes. That copy's answer counts below certificates/ and ocsp/, and otherwise
// only if it is a hit and the call is not a list.
func (s *Storage) readDir(ctx context.Context, name string, list bool, do func(context.Context, kv.ReadOption) error) error {
	current := func(ctx context.Context) error { return do(ctx, s.quorum.age) }
	local := func(ctx context.Context) error {
		rev, err := s.store.Revision(ctx, kv.Local())
		if err != nil {
			return err
		}
		if _, written := s.memory.revisions(); rev < written || rev <= emptyRevision {
			return errBehind
		}
		return do(ctx, kv.AtLeast(rev)) // a client may ask another member
	}
	return repeat(ctx, func(ctx context.Context) error {
		if held, _ := s.locks.cover(ctx, name); held {
			return s.whileHeld(ctx, name, current)
		}
		if serving(name) || !list {
			if err := s.quorum.try(ctx, briefTimeout, current); !temporary(err) {
				return err
			}
			if err := s.copy.try(ctx, copyTimeout, local); err == nil || (serving(name) && errors.Is(err, kv.ErrNotFound)) {
				return err
			}
		}
		if list && !listMustWait(name) {
			return s.quorum.once(ctx, current)
		}
		return s.quorum.attempt(ctx, 0, current)
	})
}
