package store

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
)

// Format returns the format by whose rules the next entry is applied.
func (s State) Format() kv.Format { return max(s.raised, command.Format1) }

// raise raises the format. The leader has asked the members of one configuration whether they know
// the format, so the operation is void under any other configuration.
func (a *applier) raise(op *command.Op) (command.OpStatus, error) {
	switch {
	case op.ConfigIndex != a.st.ConfigIndex:
		return command.Conflict, nil
	case op.Format > command.NewestFormat:
		return 0, errFormatTooNew(uint64(op.Format))
	case op.Format > a.st.Format():
		a.st.raised = op.Format
		a.scratch = binary.AppendUvarint(a.scratch, uint64(op.Format)) // included in the hash of effects
		a.membersChanged = true                                        // the format decides which members are accepted
	}
	return command.OK, nil
}

// Raise raises the format outside of the log, so it may only precede Bootstrap. It changes the hash of
// effects, so that a state that was bootstrapped without it is seen to differ.
func (s *Store) Raise(format kv.Format) error {
	return s.change(func(a *applier, _ *database) error {
		if format > a.st.Format() {
			a.st.raised = format
			a.st.Chain = sha256.Sum256(binary.AppendUvarint(a.st.Chain[:], uint64(format)))
		}
		return nil
	})
}

func errFormatTooNew(format uint64) error {
	return fmt.Errorf("%w: the data has format %d, but this release knows only formats up to %d; use a newer release", kv.ErrFormatTooNew, format, command.NewestFormat)
}
