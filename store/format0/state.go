package format0

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/store/disk"
)

// The first byte of a key in a state. All keys outside of spaceData end with a zero byte.
const (
	spaceMeta    = 0x01
	spaceSetting = 0x02
	spaceSession = 0x03
	spaceIndex   = 0x04
	spaceLease   = 0x05
	spaceHint    = 0x06
	spaceMember  = 0x07
	spaceData    = 0x10
)

// State is a state of format 0 that is open for reading. Its methods return kv.ErrCorrupt for
// damaged data.
type State struct {
	engine
	// Row and Config are the state row and the configuration, which are encoded as in format 1.
	// They are nil if no entry was applied.
	Row, Config []byte
}

// OpenState opens the engine in dir.
func OpenState(fs disk.FS, dir string) (_ *State, err error) {
	s := &State{}
	if err := s.open(fs, dir, comparer); err != nil {
		return nil, err
	}
	if s.Row, err = s.get([]byte("\x01state\x00")); err == nil {
		s.Config, err = s.get([]byte("\x01config\x00"))
	}
	if err == nil {
		// The format has a command that changes the limits of apply, but no release could propose
		// it.
		err = s.space(spaceSetting, func(k, _ []byte) error { return corrupt("unexpected setting %x", k) })
	}
	if err != nil {
		s.Close() // only the first error matters
		return nil, err
	}
	return s, nil
}

// Needs returns a function that reports whether a copy of the state needs a file.
func (s *State) Needs() func(name string) bool { return disk.NeededBy(s.db) }

// space calls fn with each row in a space. The key has neither its first nor its last byte.
func (s *State) space(space byte, fn func(k, v []byte) error) error {
	return s.scan([]byte{space, 0}, []byte{space + 1, 0}, false, func(k, v []byte) error {
		if len(k) < 3 || k[len(k)-1] != 0 {
			return corrupt("invalid key %x", k)
		}
		return fn(k[1:len(k)-1], v)
	})
}

// Member is a member row.
type Member struct {
	ID              string
	Incarnation     [16]byte
	Start           command.Start
	Sessions, Added uint64
	Promote         bool
}

// Members calls fn with each member.
func (s *State) Members(fn func(Member) error) error {
	return s.space(spaceMember, func(k, v []byte) error {
		f := fields{b: v}
		version, flags := f.byte(), f.byte()
		m := Member{ID: string(k), Promote: flags == 1, Incarnation: [16]byte(f.take(16))}
		m.Start.Boot = binary.LittleEndian.Uint64(f.take(8))
		m.Start.Number = f.uvarint()
		m.Sessions = f.uvarint()
		m.Added = f.uvarint()
		if !f.done() || version != 1 || flags > 1 {
			return corrupt("invalid row of member %q", k)
		}
		return fn(m)
	})
}

// Session is a session, without the results of its batches.
type Session struct {
	ID       command.SessionID
	Member   string // empty for a remote client
	LowWater uint64
	Applied  []uint64 // the batches above LowWater that were applied
	Used     Use
}

// Sessions calls fn with each session.
func (s *State) Sessions(fn func(*Session) error) error {
	var cur *Session // the rows of its results follow its own row
	flush := func() error {
		if cur == nil {
			return nil
		}
		return fn(cur)
	}
	err := s.space(spaceSession, func(k, v []byte) error {
		const idBytes = len(command.SessionID{})
		if len(k) == idBytes+8 && cur != nil && command.SessionID(k) == cur.ID {
			seq := binary.BigEndian.Uint64(k[idBytes:])
			if seq <= cur.LowWater || seq-cur.LowWater > command.SessionWindow {
				return corrupt("result %d of session %x is outside of its window", seq, cur.ID)
			}
			cur.Applied = append(cur.Applied, seq)
			return nil
		}
		f := fields{b: v}
		version := f.byte()
		lowWater := f.uvarint()
		used := Use{f.uvarint(), f.uvarint()}
		if len(k) != idBytes || f.short || version != 1 {
			return corrupt("invalid row of session %x", k)
		}
		err := flush()
		cur = &Session{ID: command.SessionID(k), Member: string(f.b), LowWater: lowWater, Used: used}
		return err
	})
	if err != nil {
		return err
	}
	return flush()
}

// Lease is a lease, without its keys. The times are in milliseconds.
type Lease struct {
	ID, Generation, TTL, Remaining uint64

	hints hintCount
}

// Leases calls fn with each lease.
func (s *State) Leases(fn func(Lease) error) error {
	return s.space(spaceLease, func(k, v []byte) error {
		f := fields{b: v}
		version := f.byte()
		l := Lease{Generation: f.uvarint(), TTL: f.uvarint(), Remaining: f.uvarint(), hints: hintCount{keys: f.uvarint(), bytes: f.uvarint()}}
		if version == 2 {
			l.hints.checked = f.uvarint()
		}
		if len(k) == 8 {
			l.ID = binary.BigEndian.Uint64(k)
		}
		if !f.done() || (version != 1 && version != 2) || l.ID == 0 || l.ID > command.MaxLeaseID || l.TTL > command.MaxLongLeaseTTL || l.Remaining > l.TTL {
			return corrupt("invalid row of lease %x", k)
		}
		return fn(l)
	})
}

// index calls fn for each row in the index of revisions, with the last revision of the row's entry.
func (s *State) index(fn func(key []byte, revision, millis uint64, size int) error) error {
	return s.space(spaceIndex, func(k, v []byte) error {
		f := fields{b: v}
		version, millis := f.byte(), f.uvarint()
		if len(k) != 8+4 || f.short || version != 1 {
			return corrupt("invalid index row %x", k)
		}
		return fn(k, binary.BigEndian.Uint64(k), millis, len(v))
	})
}

// Times calls fn with revisions in ascending order, and the replicated time at which each was the
// newest one.
func (s *State) Times(fn func(revision, millis uint64) error) error {
	return s.index(func(_ []byte, revision, millis uint64, _ int) error { return fn(revision, millis) })
}

// Change is a put or a deletion.
type Change struct {
	Key, Value      []byte
	Revision, Sub   uint64
	Create, Version uint64 // 0 for a deletion
	Lease           uint64
}

// The flags of a data row.
const (
	rowDeleted = 1 << iota
	rowResolved
	rowLease
)

// decodeChange decodes a data row. The key and the value alias the row. Create and Version are 0
// unless the row contains them.
func decodeChange(k, v []byte) (c Change, deleted bool, err error) {
	end := len(k) - suffixBytes - 1
	if end < 2 || k[end] != 0 || k[len(k)-1] != suffixBytes {
		return c, false, corrupt("invalid data key %x", k)
	}
	f := fields{b: v}
	flags := f.byte()
	c = Change{Key: k[1:end], Revision: ^binary.BigEndian.Uint64(k[end+1:]), Sub: f.uvarint()}
	valid := c.Revision > 0 && flags <= rowDeleted|rowResolved|rowLease
	if flags&rowResolved != 0 {
		c.Create, c.Version = f.uvarint(), f.uvarint()
		valid = valid && c.Create > 0 && c.Create <= c.Revision && c.Version > 0
	}
	if flags&rowLease != 0 {
		c.Lease = f.uvarint()
	}
	if deleted = flags&rowDeleted != 0; f.short || !valid || (deleted && (flags != rowDeleted || len(f.b) > 0)) {
		return c, false, corrupt("invalid row of key %q at revision %d", c.Key, c.Revision)
	}
	c.Value = f.b
	return c, deleted, nil
}

// Changes calls fn with the changes that readers need in a state with the given revisions: those
// after the compacted revision, and the put that was current at it. The changes of a key are
// consecutive and oldest first. newest is true for the last one. The value is valid only during the
// call.
func (s *State) Changes(compacted, revision uint64, fn func(c Change, newest bool) error) error {
	var prev Change // the previous row; the next one determines whether it is needed
	err := s.scan([]byte{spaceData, 0}, []byte{spaceData + 1, 0}, true, func(k, v []byte) error {
		c, deleted, err := decodeChange(k, v)
		if err != nil {
			return err
		}
		same := bytes.Equal(c.Key, prev.Key)
		if prev.needed(compacted) && (!same || c.Revision > compacted) {
			if err := fn(prev, !same); err != nil {
				return err
			}
		}
		if !same {
			prev = Change{Key: slices.Clone(c.Key)}
		}
		live := prev.Create != 0
		switch {
		case deleted, c.Create != 0:
		case live:
			c.Create, c.Version = prev.Create, prev.Version+1
		default:
			c.Create, c.Version = c.Revision, 1
		}
		// Compacted history may have gaps, because its removal can be interrupted.
		if c.Revision > revision || (c.Revision > compacted && live == (c.Version == 1)) {
			return corrupt("the change to key %q at revision %d does not fit into the history", c.Key, c.Revision)
		}
		c.Key, c.Value = prev.Key, append(prev.Value[:0], c.Value...) // copies, which outlive the row
		prev = c
		return nil
	})
	if err != nil || !prev.needed(compacted) {
		return err
	}
	return fn(prev, true)
}

// needed reports whether a reader needs c, unless a later change has been compacted too.
func (c *Change) needed(compacted uint64) bool { return c.Create != 0 || c.Revision > compacted }
