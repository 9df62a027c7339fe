package store

import (
	"encoding/binary"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/store/internal/row"
)

const removedVersion = 1

func removedKey(id string) []byte { return append([]byte{row.SpaceRemoved}, id...) }

// Removed reports whether the member with this ID was removed and has not been added again. The
// state remembers only removals in format 2 or later, and from format 3 on only those that bar the
// member.
func (s *Store) Removed(id string) (bool, error) {
	index, err := s.RemovedAt(id)
	m, _ := s.Member(id)
	return index > 0 && m.Added == 0, err
}

// RemovedAt returns the index of the log entry that last barred a member, or 0. The directories
// that had the ID before that entry must stay out.
func (s *Store) RemovedAt(id string) (index uint64, err error) {
	e, err := s.acquire()
	if err != nil {
		return 0, err
	}
	defer e.Release()
	defer s.notice(e, &err)
	b, err := row.Get(e.DB, removedKey(id))
	if b == nil || err != nil {
		return 0, err
	}
	v, _, err := row.Decode("removed", b, removedVersion, 1)
	if err != nil {
		return 0, err
	}
	return v[0], nil
}

// bar records that a member is about to be removed for good. Members that merely fall silent leave
// no row, so that replicas with ever new names do not make the state grow.
func (a *applier) bar(op *command.Op) (command.OpStatus, error) {
	if a.members[string(op.Member)].Added == 0 {
		return command.Invalid, nil
	}
	return command.OK, a.setRemoved(string(op.Member), a.at)
}

func (a *applier) setRemoved(id string, index uint64) error {
	b := binary.AppendUvarint([]byte{removedVersion}, index)
	a.scratch = append(a.scratch, b...) // included in the hash of effects
	return a.batch.Set(removedKey(id), b, nil)
}

// noteRemoved records that the configuration at index has removed a member.
func (a *applier) noteRemoved(id string, index uint64) error {
	if !a.remembersRemoved() {
		return nil
	}
	return a.setRemoved(id, index)
}

// noteAdded forgets that a member was removed.
func (a *applier) noteAdded(id string) error {
	if !a.remembersRemoved() {
		return nil
	}
	return a.batch.Delete(removedKey(id), nil)
}

// remembersRemoved reports whether configurations change the rows of removed members. Under the
// rules of format 0 they do not, because the rows would depend on the index at which a member was
// converted.
func (a *applier) remembersRemoved() bool { return a.st.Format() == command.Format2 && !a.st.oldRules }
