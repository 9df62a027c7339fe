package replkvcertmagic

import (
	"context"
	"errors"
	"path"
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

// value returns a file's value, or kv.ErrNotFound. It brings memory as far up to date as the store allows in time, and answers from there.
func (s *Storage) value(ctx context.Context, name string, n need) (value []byte, err error) {
	if value := s.locks.heldBack(name); value != nil {
		return value, nil
	}
	current := func(ctx context.Context) error { return s.fetch(ctx, name, &s.quorum) }
	err = repeat(ctx, func(ctx context.Context) error {
		held, least := s.locks.cover(ctx, name)
		if held {
			return s.whileHeld(ctx, name, func(ctx context.Context) error {
				unsaved, err := s.saveIssued(ctx, name)
				switch {
				case unsaved == nil && err == nil:
					return current(ctx)
				case unsaved != nil && n.content: // maintenance must not wait for room
					value = unsaved
					return nil
				case unsaved != nil: // after a hit, certmagic would load the file without the lock
					return kv.ErrOverloaded
				}
				return err
			})
		}
		if currentOrNothing(name) {
			return giveUp(s.quorum.attempt(ctx, probePatience, current))
		}
		err := s.refresh(ctx, name, least == 0)
		if err == nil || ctx.Err() != nil {
			return err
		}
		v := s.memory.get(name)
		outdated := v.rev < least // an old certificate or a miss from before the lock would cause a second order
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
	if err != nil || value != nil {
		return value, err
	}
	if value = s.memory.get(name).value; value == nil {
		return nil, kv.ErrNotFound
	}
	return value, nil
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
	err := s.quorum.attempt(covered, lockedPatience, do)
	if err != nil && covered.Err() != nil && ctx.Err() == nil {
		return kv.ErrNoLeader
	}
	return err
}

// refresh fetches a file from the quorum, or otherwise from a member's copy. It returns the error of the quorum.
// If optional is set, it may leave a known certificate as it is.
func (s *Storage) refresh(ctx context.Context, name string, optional bool) error {
	patience := copyPatience
	known := serving(name) && s.memory.get(name).rev > 0
	if known && optional {
		if s.followsOldKey(name) || s.budget.exhausted() {
			s.noteOldKey(name)
			return ctx.Err()
		}
		defer s.budget.charge(time.Now())
	}
	if known || within(name, "ocsp") || handshake(ctx) != nil {
		patience = briefPatience
	}
	err := s.quorum.try(ctx, briefPatience, func(ctx context.Context) error { return s.fetch(ctx, name, &s.quorum) })
	if temporary(err) {
		s.copy.try(ctx, patience, func(ctx context.Context) error { return s.fetch(ctx, name, &s.copy) })
		s.noteOldKey(name)
	}
	return err
}

// noteOldKey records that a site's key is about to be answered without the quorum. certmagic loads the certificate next,
// and gives up on the site if a newer one does not match.
func (s *Storage) noteOldKey(name string) {
	if path.Ext(name) == ".key" && s.memory.get(name).value != nil {
		s.oldKeys.Store(sibling(name, ".crt"), time.Now())
	}
}

// followsOldKey reports whether name is the certificate for such a key.
func (s *Storage) followsOldKey(name string) bool {
	at, noted := s.oldKeys.LoadAndDelete(name)
	return noted && time.Since(at.(time.Time)) < time.Second
}

// fetch reads a file into memory. It reads the whole bundle at one revision, so that memory never has a key beside another's certificate.
// The copy of a member that has not joined or been restored has at most emptyRevision, and leaves the file unknown.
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

// readDir calls do with the options of a linearizable read, or with those for a member's copy that has this process's writes.
// That copy's answer counts below certificates/ and ocsp/, and otherwise only if it is a hit and the call is not a list.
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
			if err := s.quorum.try(ctx, briefPatience, current); !temporary(err) {
				return err
			}
			if err := s.copy.try(ctx, copyPatience, local); err == nil || serving(name) && errors.Is(err, kv.ErrNotFound) {
				return err
			}
		}
		if list && !listMustWait(name) {
			return s.quorum.once(ctx, current)
		}
		return s.quorum.attempt(ctx, 0, current)
	})
}
