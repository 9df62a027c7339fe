package store

import (
	"cmp"
	"errors"

	"github.com/replkv/replkv/kv"
)

// This file lets a store outlive damage, if Options.OnDamage is set. Damage and refusals belong to
// an engine, so they end when Install or Replace swaps it, and late reports about an old engine
// have no effect.

// badEntry is an error in a log entry. Another state would not help, because every member has that
// entry.
type badEntry struct{ error }

func (b badEntry) Unwrap() error { return b.error }

// survives reports whether err is damage that does not stop the store.
func (s *Store) survives(err error) bool {
	if err == nil || s.opts.OnDamage == nil || !errors.Is(err, kv.ErrCorrupt) {
		return false
	}
	_, entry := errors.AsType[badEntry](err)
	return !entry
}

// notice records the damage that a use of e has found, if any.
func (s *Store) notice(e *database, err *error) {
	if !s.survives(*err) {
		return
	}
	first := e.damage.CompareAndSwap(nil, new(*err))
	if e.HasFailed() {
		first = e.refusal.CompareAndSwap(nil, new(*err)) || first
	}
	if first && s.eng.Load() == e {
		s.opts.OnDamage()
	}
}

// failed handles an error that e has reported, or that leaves it unreliable.
func (s *Store) failed(e *database, err error) {
	s.notice(e, &err)
	s.fail(err)
}

// Damage returns the first damage that has been found in the state, or nil. A Scrub that passes
// clears it. It is always nil without Options.OnDamage.
func (s *Store) Damage() error {
	if e := s.eng.Load(); e != nil {
		return loadError(e.damage.Load())
	}
	return nil
}

// Refuse makes all reads, Apply and Checkpoint fail with why, which must wrap kv.ErrCorrupt, until
// Install or Replace brings another state. State, Config and Member still describe the refused
// state.
func (s *Store) Refuse(why error) {
	if e := s.eng.Load(); e != nil {
		e.refusal.Store(&why)
	}
}

// ErrHalted is part of a Refusal that concerns only Apply, because an entry needs damaged data.
// Reads still see the state before that entry.
var ErrHalted = errors.New("no more entries can be applied")

// Refusal returns why the state is refused, or nil. See Refuse. With Options.OnDamage, the store
// also refuses a state by itself if damage keeps it from applying entries.
func (s *Store) Refusal() error {
	if e := s.eng.Load(); e != nil {
		return loadError(cmp.Or(e.refusal.Load(), e.halt.Load()))
	}
	return nil
}

func loadError(p *error) error {
	if p == nil {
		return nil
	}
	return *p
}
