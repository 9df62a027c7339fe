package store

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// Lineage returns the random name of the history that the state belongs to. It is zero until a
// leader at format 3 has committed one, and again after Bootstrap.
func (s State) Lineage() [16]byte { return s.lineage }

func (s *State) named() bool { return s.lineage != [16]byte{} }

// name gives the history its lineage. The first name stays.
func (a *applier) name(op *command.Op) command.OpStatus {
	switch {
	case op.Lineage == [16]byte{} || a.st.oldRules:
		return command.Invalid
	case a.st.named():
		return command.Conflict
	}
	a.st.lineage = op.Lineage
	a.scratch = append(a.scratch, op.Lineage[:]...) // included in the hash of effects
	a.membersChanged = true                         // the lineage decides which members are accepted
	return command.OK
}

func (a *applier) dropLineage() error {
	if !a.st.named() {
		return nil
	}
	a.st.lineage = [16]byte{}
	return a.dropSpace(row.SpaceTerm)
}

// keptTerms is how many terms a state remembers. It is part of the format.
const keptTerms = 4096

const termVersion = 1

// termMark is a revision within a term. A majority that was rolled back may use a term again, so
// the term is also identified by its first command.
//
// The state keeps a table of terms, because the log and the history are too short to prove that one
// state contains another. State A contains state B if both know the same first command of B's last
// term, and that term has reached B's revision in A.
type termMark struct {
	term     uint64
	first    [16]byte // hash of the first command's entry
	revision kv.Revision
}

func (m termMark) append(dst []byte) []byte {
	dst = binary.AppendUvarint(binary.AppendUvarint(append(dst, termVersion), m.term), uint64(m.revision))
	return append(dst, m.first[:]...)
}

func decodeTermMark(b []byte) (termMark, error) {
	v, rest, err := row.Decode("term", b, termVersion, 2)
	if err != nil {
		return termMark{}, err
	}
	if len(rest) != 16 {
		return termMark{}, fmt.Errorf("%w: term row has a hash of %d bytes, want 16", kv.ErrCorrupt, len(rest))
	}
	return termMark{v[0], [16]byte(rest), kv.Revision(v[1])}, nil
}

// noteTerm records the revision that a term began with. It overwrites the row of a much older term.
func (a *applier) noteTerm(e *Entry) error {
	sum := sha256.Sum256(e.Data)
	b := termMark{e.Term, [16]byte(sum[:]), a.entered}.append(nil)
	a.scratch = append(a.scratch, b...) // included in the hash of effects
	return a.batch.Set(binary.BigEndian.AppendUint16([]byte{row.SpaceTerm}, uint16(e.Term%keptTerms)), b, nil)
}

// termSpan returns how a term began, or zero if db has no row for it, and the newest revision of
// that term. The rows must be at least as new as st.
func termSpan(db pebble.Reader, st State, term uint64) (began termMark, last kv.Revision, err error) {
	last = st.Revision
	lower, upper := row.SpaceBounds(row.SpaceTerm)
	for _, b := range row.All(db, lower, upper, &err) {
		switch m, err := decodeTermMark(b); {
		case err != nil:
			return began, 0, err
		case m.term == term:
			began = m
		case m.term > term:
			last = min(last, m.revision)
		}
	}
	return began, last, err
}

// landmark returns how far a named state has come.
func landmark(db pebble.Reader, st State) (termMark, error) {
	m, _, err := termSpan(db, st, st.CommandTerm)
	m.revision = st.Revision
	return m, err
}

// within implements Contains.
func (m termMark) within(db pebble.Reader, st State) error {
	switch began, last, err := termSpan(db, st, m.term); {
	case err != nil:
		return err
	case st.CommandTerm >= m.term+keptTerms:
		return fmt.Errorf("%w: term %d was more than %d elections ago", kv.ErrCompacted, m.term, keptTerms)
	case began.term != m.term || began.first != m.first:
		return fmt.Errorf("%w: the other history lacks the leader of term %d", kv.ErrFutureRevision, m.term)
	case last < m.revision:
		return fmt.Errorf("%w: term %d has reached revision %d in the other history, not %d", kv.ErrFutureRevision, m.term, last, m.revision)
	}
	return nil
}

// readTerms calls read with a state, and rows that are at least as new.
func (s *Store) readTerms(read func(db pebble.Reader, st State) error) (err error) {
	st := s.State()
	e, err := s.acquire()
	if err != nil {
		return err
	}
	defer e.Release()
	defer s.notice(e, &err)
	return read(e.DB, st)
}

// Landmark describes how far the state has come, for Contains. It is nil if the state has no
// lineage.
func (s *Store) Landmark() (b []byte, err error) {
	err = s.readTerms(func(db pebble.Reader, st State) error {
		if !st.named() {
			return nil
		}
		m, err := landmark(db, st)
		b = m.append(nil)
		return err
	})
	return b, err
}

// Contains returns nil if this state has all writes of the state of the same lineage that the
// landmark is from. It returns kv.ErrFutureRevision if it lacks some, and kv.ErrCompacted if the
// landmark is too old to tell.
func (s *Store) Contains(landmark []byte) error {
	m, err := decodeTermMark(landmark)
	if err != nil {
		return fmt.Errorf("%w: malformed landmark: %v", kv.ErrInvalidArgument, err)
	}
	return s.readTerms(m.within)
}

// checkSuccessor returns kv.ErrFutureRevision if it is certain that another state lacks writes of
// the live one. A state that is refused or unreadable proves nothing.
func (s *Store) checkSuccessor(db pebble.Reader, next State) error {
	live, st := s.eng.Load(), s.State()
	if !st.named() || live.refusal.Load() != nil {
		return nil
	}
	m, err := landmark(live.DB, st)
	if err != nil {
		return nil
	}
	if err := m.within(db, next); errors.Is(err, kv.ErrFutureRevision) {
		return err
	}
	return nil
}
