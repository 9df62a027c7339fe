package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// Member records which directory belongs to a member of the cluster, and the newest known start of
// that directory. The cluster refuses any other directory. It also refuses a directory that does
// not remember this start, because such a directory is a copy or was restored from a backup.
//
// Every member in the newest configuration has a row, and so do members that are about to be added.
// Removed members have no such row. If a removed member is added again, its old directory can still be
// recognized, because it records an older configuration.
type Member struct {
	Incarnation [16]byte      // identifies its directory; zero if no directory has registered yet
	Start       command.Start // newest known start; its Number is 0 if none is known
	Sessions    uint64        // ordinal of the newest session opened since that start
	Added       uint64        // index of the configuration that added the member; 0 if it has not been added yet
	Promote     bool          // whether to make it a voter once it has caught up
	Spare       bool          // whether it may be promoted to replace a dead voter; from format 2 on
	Replaces    string        // the voter that it is about to replace, or ""; from format 2 on
}

// Ref is a member in a configuration, reduced to what the state machine needs to know.
type Ref struct {
	ID    string
	Voter bool
}

// members is the replicated table of all members.
type members map[string]Member

const (
	memberVersion  = 2
	memberPromote  = 1
	memberSpare    = 2
	memberReplaces = 4 // the row ends with Replaces
)

func (m *Member) append(dst []byte) []byte {
	flags := uint64(0)
	if m.Promote {
		flags |= memberPromote
	}
	if m.Spare {
		flags |= memberSpare
	}
	if m.Replaces != "" {
		flags |= memberReplaces
	}
	dst = append(dst, memberVersion)
	for _, v := range [...]uint64{flags, m.Start.Number, m.Sessions, m.Added} {
		dst = binary.AppendUvarint(dst, v)
	}
	return append(binary.LittleEndian.AppendUint64(append(dst, m.Incarnation[:]...), m.Start.Boot), m.Replaces...)
}

func decodeMember(b []byte) (m Member, err error) {
	v, rest, err := row.Decode("member", b, memberVersion, 4)
	if err == nil && (len(rest) < 16+8 || (len(rest) > 16+8) != (v[0]&memberReplaces != 0) || v[0] > memberPromote|memberSpare|memberReplaces) {
		err = fmt.Errorf("%w: invalid member row: flags %#x, %d bytes follow the numbers", kv.ErrCorrupt, v[0], len(rest))
	}
	if err != nil {
		return m, err
	}
	start := command.Start{Number: v[1], Boot: binary.LittleEndian.Uint64(rest[16:])}
	return Member{Incarnation: [16]byte(rest[:16]), Start: start, Sessions: v[2], Added: v[3],
		Promote: v[0]&memberPromote != 0, Spare: v[0]&memberSpare != 0, Replaces: string(rest[16+8:])}, nil
}

func loadMembers(db *pebble.DB) (members, error) {
	var err error
	out := make(members)
	lower, upper := row.SpaceBounds(row.SpaceMember)
	for k, b := range row.All(db, lower, upper, &err) {
		m, err := decodeMember(b)
		if err != nil {
			return nil, err
		}
		out[string(k[1:])] = m
	}
	return out, err
}

// Member returns a member's row, and whether the row exists.
func (s *Store) Member(id string) (Member, bool) {
	m, ok := (*s.members.Load())[id]
	return m, ok
}

// AllMembers yields the ID and the row of each member, in no particular order.
func (s *Store) AllMembers() iter.Seq2[string, Member] { return maps.All(*s.members.Load()) }

// Claim is what a directory has recorded about its own identity.
type Claim struct {
	Incarnation [16]byte
	Since       uint64          // index of a configuration that included the member; 1 for the first configuration
	Starts      []command.Start // the starts it remembers, in ascending order; the last is the current one
}

// Judge returns kv.ErrRemoved or kv.ErrStaleIdentity if a directory must not act as the member with
// this id. It accepts any directory whose Since is newer than the last configuration applied by
// this store.
func (s *Store) Judge(id string, c Claim) error {
	// Load the state before the members. They are published in the opposite order, so the members are
	// at least as new as this configuration.
	at := s.State().ConfigIndex
	if at < c.Since || at == 0 {
		return nil
	}
	m, known := s.Member(id)
	return m.judge(id, known, c)
}

func (m *Member) judge(id string, known bool, c Claim) error {
	var none [16]byte
	switch {
	case !known, m.Added > c.Since:
		return fmt.Errorf("%w: %s", kv.ErrRemoved, id)
	case m.Incarnation == none:
		return nil
	case c.Incarnation != m.Incarnation:
		return fmt.Errorf("%w: %s is registered with a different directory", kv.ErrStaleIdentity, id)
	case len(c.Starts) == 0 || m.Start.Number < c.Starts[0].Number || slices.Contains(c.Starts, m.Start):
		return nil
	}
	return fmt.Errorf("%w: the cluster has a record of start number %d of %s, but this directory (at start number %d) does not: it is a copy, or was restored from a backup",
		kv.ErrStaleIdentity, m.Start.Number, id, c.Starts[len(c.Starts)-1].Number)
}

// announce registers that a member has started, along with the member's new session.
func (a *applier) announce(op *command.Op) (command.OpStatus, error) {
	id := string(op.Member)
	m, known := a.members[id]
	present := op.Starts[len(op.Starts)-1]
	if a.st.ConfigIndex > 0 {
		err := m.judge(id, known, Claim{op.Incarnation, op.Since, op.Starts})
		switch {
		case errors.Is(err, kv.ErrRemoved):
			return command.RemovedMember, nil
		case err != nil:
			return command.OtherIdentity, nil
		}
	}
	switch {
	case m.Start.Number > present.Number:
		return command.OtherIdentity, nil
	case m.Start == present && op.Ordinal <= m.Sessions:
		return command.Stale, nil
	}
	m.Incarnation, m.Start, m.Sessions = op.Incarnation, present, op.Ordinal
	return command.OK, a.setMember(id, m)
}

// admit records the directory of a member that is about to be added. The configuration that adds
// the member is proposed afterwards.
func (a *applier) admit(op *command.Op) (command.OpStatus, error) {
	var none [16]byte
	id := string(op.Member)
	m := a.members[id]
	switch {
	case id == "":
		return command.Invalid, nil
	case op.Fresh && m.Added == 0:
		m = Member{}
	case m.Incarnation != none && op.Incarnation != none && m.Incarnation != op.Incarnation:
		return command.OtherIdentity, nil
	}
	if op.Incarnation != none {
		m.Incarnation = op.Incarnation
	}
	m.Promote, m.Spare = m.Promote || op.Promote, m.Spare || op.AsSpare
	return command.OK, a.setMember(id, m)
}

// configure applies the configuration at index. It deletes the rows of members that have been
// removed, and ends their sessions.
func (a *applier) configure(index uint64, refs []Ref) error {
	now := make(map[string]bool, len(refs))
	for _, r := range refs {
		now[r.ID] = true
		m := a.members[r.ID]
		was := m
		if m.Added == 0 {
			m.Added = index
			if err := a.noteAdded(r.ID); err != nil {
				return err
			}
		}
		m.Promote, m.Spare = m.Promote && !r.Voter, m.Spare && !r.Voter
		if m != was {
			if err := a.setMember(r.ID, m); err != nil {
				return err
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(a.members)) {
		if now[id] || a.members[id].Added == 0 {
			continue
		}
		delete(a.members, id)
		a.membersChanged = true
		a.scratch = append(a.scratch, id...) // included in the hash of effects
		if err := errors.Join(a.batch.Delete(row.MemberKey(id), nil), a.noteRemoved(id, index)); err != nil {
			return err
		}
		if err := errors.Join(a.endSessionsOf(id), a.endReplacements(id)); err != nil {
			return err
		}
	}
	return nil
}

func (a *applier) setMember(id string, m Member) error {
	a.members[id] = m
	a.membersChanged = true
	encoded := m.append(nil)
	a.scratch = append(append(a.scratch, id...), encoded...) // included in the hash of effects
	return a.batch.Set(row.MemberKey(id), encoded, nil)
}
