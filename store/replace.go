package store

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
)

// Replace closes fresh, and moves its state here. Unlike Install, it accepts a state at the applied
// index, so it can replace a damaged or refused one. Both stores must be on the same file system.
// If Replace fails, the live state has not changed, unless the store has reported a fatal error.
func (s *Store) Replace(fresh *Store) error {
	e, err := fresh.engine()
	if err = errors.Join(err, fresh.Close()); err != nil {
		return fmt.Errorf("replace the state: %w", err)
	}
	config, _ := fresh.Config()
	in := &Incoming{StreamInfo: StreamInfo{State: fresh.State(), Config: config}, s: s, dir: e.Dir}
	s.apply.Lock()
	defer s.apply.Unlock()
	if applied := s.State().Index; in.State.Index < applied {
		return fmt.Errorf("%w: the new state ends at index %d, before the applied index %d", kv.ErrInvalidArgument, in.State.Index, applied)
	}
	return s.swap(in, func(pebble.Reader, State) error { return nil }) // the live state may be wrong
}

// CopyTo creates a store with the same state in dir, which must not exist. It works on a refused
// state, too. The copy shares its files with the original, as a Checkpoint does.
func (s *Store) CopyTo(dir string) error {
	e := s.eng.Load()
	if e == nil || !e.TryAcquire() {
		return kv.ErrClosed
	}
	defer e.Release()
	if e.placeholder {
		return s.Refusal()
	}
	c, name := &Store{dir: dir, opts: s.opts}, enginePrefix+"000001"
	if err := errors.Join(e.flushAll(), disk.MkdirAll(s.opts.FS, dir)); err != nil {
		return err
	}
	if err := e.Checkpoint(s.opts.FS.PathJoin(dir, name)); err != nil {
		return fmt.Errorf("state: copy: %w", err)
	}
	return c.writeCurrent(name)
}
