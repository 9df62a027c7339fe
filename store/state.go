package store

import (
	"encoding/binary"
	"fmt"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/index"
	"github.com/replkv/replkv/store/internal/row"
)

// State describes how far the state machine has applied the log. It is committed in the same Pebble
// batch as the data it describes.
type State struct {
	// Index and Term identify the newest entry that was applied. Invariant: Index never decreases.
	Index, Term uint64
	// CommandTerm is the term of the newest command that was applied. A leader in term T may serve
	// linearizable reads once CommandTerm == T.
	CommandTerm uint64
	// Revision is the revision of the newest change, or 1 if there have been no changes.
	Revision kv.Revision
	// Compacted is the revision up to which history has been compacted. Reads at earlier revisions
	// fail, whether or not the rows still exist.
	Compacted kv.Revision
	// TimeMillis is the replicated time, which is the latest time that any proposer has reported so
	// far.
	TimeMillis uint64
	// ConfigIndex is the index of the newest configuration entry that was applied.
	ConfigIndex uint64
	// Chain is a running hash of the effects of all entries. It reveals whether the same commands have
	// had different effects on two members.
	Chain [32]byte

	raised     kv.Format // 0 in format 1; see Format
	oldRules   bool      // see Format0Rules
	lineage    [16]byte  // see Lineage
	diskLeases int64     // the number of rows in row.SpaceDiskLease
	// Clock has the times by which leases run.
	Clock command.Clock
}

// A state of format 1 has a row of version 1. Releases of that format refuse version 2, and with it
// the directory, snapshots and backups. Version 2 ends with the format, and with flags if any are set.
const (
	stateVersion       = 1
	stateVersionRaised = 2

	stateOldRules   = 1
	stateLineage    = 2 // the lineage follows
	stateTimes      = 4 // the times of command.Clock follow
	stateRestored   = 8
	stateDiskLeases = 16 // their number follows
)

func (s *State) append(dst []byte) []byte {
	version := byte(stateVersion)
	if s.raised != 0 {
		version = stateVersionRaised
	}
	dst = append(dst, version)
	for _, v := range [...]uint64{s.Index, s.Term, s.CommandTerm, uint64(s.Revision),
		uint64(s.Compacted), s.TimeMillis, s.ConfigIndex} {
		dst = binary.AppendUvarint(dst, v)
	}
	dst = append(dst, s.Chain[:]...)
	if version == stateVersionRaised {
		dst = binary.AppendUvarint(dst, uint64(s.raised))
	}
	flags := s.flags()
	if flags != 0 {
		dst = append(dst, flags)
	}
	if flags&stateLineage != 0 {
		dst = append(dst, s.lineage[:]...)
	}
	if c := &s.Clock; flags&stateTimes != 0 {
		for _, v := range [...]uint64{c.Running, c.Led, c.Proposed, c.FirstProposed, c.FirstRevision} {
			dst = binary.AppendUvarint(dst, v)
		}
	}
	if flags&stateDiskLeases != 0 {
		dst = binary.AppendUvarint(dst, uint64(s.diskLeases))
	}
	return dst
}

// AnyDiskLease reports whether the lease of any key with a TTL is on disk.
func (s State) AnyDiskLease() bool { return s.diskLeases > 0 }

func (s *State) flags() (f byte) {
	if s.oldRules { // such a state gets no lineage
		f = stateOldRules
	} else if s.named() {
		f = stateLineage
	}
	c := &s.Clock
	if c.FirstRevision != 0 {
		f |= stateTimes
	}
	if c.Restored {
		f |= stateRestored
	}
	if s.diskLeases > 0 {
		f |= stateDiskLeases
	}
	return f
}

// decodeFlags reads the flags, and the fields that they announce.
func (s *State) decodeFlags(r *row.Reader) error {
	known := byte(stateOldRules)
	if s.raised >= command.Format3 {
		known |= stateLineage
	}
	if s.raised >= command.Format4 {
		known |= stateTimes | stateRestored
	}
	if s.raised >= command.Format5 {
		known |= stateDiskLeases
	}
	flags, c := r.Byte(), &s.Clock
	if flags&^known != 0 {
		return fmt.Errorf("%w: state row has unknown flags %#x", kv.ErrFormatTooNew, flags)
	}
	s.oldRules, c.Restored = flags&stateOldRules != 0, flags&stateRestored != 0
	if flags&stateLineage != 0 && len(r.Rest) >= len(s.lineage) {
		r.Rest = r.Rest[copy(s.lineage[:], r.Rest):]
	}
	if flags&stateTimes != 0 {
		c.Running, c.Led, c.Proposed, c.FirstProposed, c.FirstRevision = r.Uvarint(), r.Uvarint(), r.Uvarint(), r.Uvarint(), r.Uvarint()
	}
	if flags&stateDiskLeases != 0 {
		s.diskLeases = int64(r.Uvarint())
	}
	if r.Short || flags != s.flags() || c.Running > command.MaxClockMillis || c.Led > c.Running {
		return fmt.Errorf("%w: state row does not match its flags %#x", kv.ErrCorrupt, flags)
	}
	return nil
}

func decodeState(b []byte) (State, error) {
	version := byte(stateVersion)
	if len(b) > 0 && b[0] == stateVersionRaised {
		version = stateVersionRaised
	}
	v, rest, err := row.Decode("state", b, version, 7)
	if err != nil {
		return State{}, err
	}
	s := State{Index: v[0], Term: v[1], CommandTerm: v[2], Revision: kv.Revision(v[3]),
		Compacted: kv.Revision(v[4]), TimeMillis: v[5], ConfigIndex: v[6]}
	if len(rest) < len(s.Chain) {
		return State{}, fmt.Errorf("%w: state row has a hash of %d bytes, want 32", kv.ErrCorrupt, len(rest))
	}
	r := row.Reader{Rest: rest[copy(s.Chain[:], rest):]}
	if version == stateVersionRaised {
		format := r.Uvarint()
		if format < uint64(command.Format2) || format > uint64(command.NewestFormat) { // checked first, because a later format may add fields
			return State{}, errFormatTooNew(format)
		}
		s.raised = kv.Format(format)
		if len(r.Rest) > 0 && r.Rest[0] != 0 {
			if err := s.decodeFlags(&r); err != nil {
				return State{}, err
			}
		}
	}
	if len(r.Rest) > 0 {
		return State{}, fmt.Errorf("%w: state row has %d trailing bytes", kv.ErrCorrupt, len(r.Rest))
	}
	return s, nil
}

// position returns what the index needs to know of s.
func (s *State) position() index.Position {
	return index.Position{Revision: s.Revision, Compacted: s.Compacted, Runs: s.Format() >= command.Format4}
}
