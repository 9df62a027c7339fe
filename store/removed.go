package store

import (
	"encoding/binary"

	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/store/internal/row"
)

const removedVersion = 1

func removedKey(id string) []byte { return append([]byte{row.SpaceRemoved}, id...) }

// Removed reports whether the member with this ID was removed and has not been added again. The
// state remembers only removals in format 2 or later.
//
// Deprecated: only replkv itself needs it.
func (s *Store) Removed(id string) (bool, error) {
	e, err := s.acquire()
	if err != nil {
		return false, err
	}
	defer e.Release()
	b, err := row.Get(e.DB, removedKey(id))
	s.notice(e, &err)
	return b != nil, err
}

// noteRemoved records that the configuration at index has removed a member.
func (a *applier) noteRemoved(id string, index uint64) error {
	if !a.remembersRemoved() {
		return nil
	}
	b := binary.AppendUvarint([]byte{removedVersion}, index)
	a.scratch = append(a.scratch, b...) // included in the hash of effects
	return a.batch.Set(removedKey(id), b, nil)
}

// noteAdded forgets that a member was removed.
func (a *applier) noteAdded(id string) error {
	if !a.remembersRemoved() {
		return nil
	}
	return a.batch.Delete(removedKey(id), nil)
}

// remembersRemoved reports whether removals are recorded. Under the rules of format 0 they are not,
// because the rows would depend on the index at which a member was converted.
func (a *applier) remembersRemoved() bool { return a.st.Format() >= command.Format2 && !a.st.oldRules }
