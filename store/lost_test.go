package store

import (
	"errors"
	"maps"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/internal/row"
)

// newLoss returns a store that lacks the change of a live key in a settled segment, and the other
// change of that revision.
func newLoss(t *testing.T, lost string) *shop {
	s := newShop(t, Options{FS: disk.NewMem(), SmallPieces: true, OnDamage: func() {}})
	s.sell(12)
	s.compact()
	clear(s.past)
	item, err := s.s.Get(lost, 0)
	if err == nil {
		_, err = s.x().Remove(t.Context(), s.x().Compacted(), true)
	}
	rev := uint64(item.ModRevision)
	if err = errors.Join(err, s.s.eng.Load().DB.DeleteRange(row.NumberKey(row.SpaceChange, rev), row.NumberKey(row.SpaceChange, rev+1), pebble.NoSync)); err != nil {
		t.Fatal(err)
	}
	s.restart()
	return s
}

// TestCollectorAfterLoss checks that the collector deletes no further values, and works again once
// the lost one is garbage.
func TestCollectorAfterLoss(t *testing.T) {
	const lost = "order/5"
	s := newLoss(t, lost)
	for range 3 {
		if err := s.x().Sweep(t.Context()); !errors.Is(err, kv.ErrCorrupt) {
			t.Fatalf("Sweep: %v, want ErrCorrupt", err)
		}
		s.sell(2)
		s.compact()
		s.restart()
		for key, want := range s.items {
			if item, err := s.s.Get(key, 0); key != lost && string(item.Value) != want {
				t.Fatalf("%s is %q, %v", key, item.Value, err)
			}
		}
	}
	s.change(lost)
	s.compact()
	if err := s.x().Sweep(t.Context()); err != nil {
		t.Fatal(err)
	}
	if s.restart(); !maps.Equal(s.read(s.s), s.model()) || superseded(t, s.s) > 0 {
		t.Errorf("the store has %q, and %d rows of garbage", s.read(s.s), superseded(t, s.s))
	}
}

// TestScrubRemembersLoss checks that valid checksums do not make a state fit for backups and other
// members while it lacks a value.
func TestScrubRemembersLoss(t *testing.T) {
	const lost = "order/5"
	for name, find := range map[string]func(*shop) error{
		"a read": func(s *shop) error {
			_, err := s.s.Get(lost, 0)
			return err
		},
		"the collector": func(s *shop) error {
			err := s.x().Sweep(t.Context())
			s.s.notice(s.s.eng.Load(), &err)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newLoss(t, lost)
			scrub := func() error { return s.s.Scrub(func(int64, int64) error { return nil }) }
			if err := find(s); !errors.Is(err, kv.ErrCorrupt) {
				t.Fatalf("the loss was not found: %v", err)
			}
			if err := scrub(); !errors.Is(err, kv.ErrCorrupt) || s.s.Damage() == nil {
				t.Fatalf("Scrub: %v, and the damage is %v", err, s.s.Damage())
			}
			s.change("-" + lost)
			if err := errors.Join(scrub(), s.s.Damage()); err != nil {
				t.Errorf("after the key was deleted: %v", err)
			}
		})
	}
}
