package format0

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/store/disk"
)

// The first byte of a key in a log.
const (
	logFormat = 'F'
	logEntry  = 'L'
	logStable = 'S'
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Log is a raft log of format 0 that is open for reading. Its methods return kv.ErrCorrupt for
// damaged data.
type Log struct {
	engine
	First, Last uint64 // 0 if there are no entries
}

// Entry is an entry of a raft log.
type Entry struct {
	Index, Term      uint64
	Type             uint8
	AppendedAt       time.Time
	Extensions, Data []byte
}

// MayBeLog reports whether dir contains a Pebble database, as a log of format 0 does.
func MayBeLog(fs disk.FS, dir string) (bool, error) {
	names, err := manifests(fs, dir)
	return len(names) > 0, err
}

// OpenLog opens the log in dir. It returns nil if dir contains another kind of log, or none.
func OpenLog(fs disk.FS, dir string) (*Log, error) {
	if may, err := MayBeLog(fs, dir); !may {
		return nil, err
	}
	l := &Log{}
	if err := l.open(fs, dir, pebble.DefaultComparer); err != nil {
		return nil, err
	}
	if ours, err := l.load(); !ours || err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// load finds the ends of the log. It returns false if the database belongs to another program.
func (l *Log) load() (ours bool, err error) {
	ours = true // an empty database is a log whose creation was interrupted
	err = l.scan(nil, nil, false, func(k, v []byte) error {
		if ours = bytes.Equal(k, []byte{logFormat}); ours {
			if row, err := unseal(k, v); err != nil || string(row) != "RKVRLOG\x00\x00\x01" {
				return corrupt("invalid format row in the raft log")
			}
		}
		return errStop
	})
	if !ours || err != nil {
		return ours, err
	}
	end := func(index *uint64, last bool) error {
		return l.scan([]byte{logEntry}, []byte{logEntry + 1}, last, func(k, v []byte) error {
			e, err := decodeEntry(k, v)
			if err != nil {
				return err
			}
			*index = e.Index
			return errStop
		})
	}
	return true, errors.Join(end(&l.First, false), end(&l.Last, true))
}

// unseal verifies the checksum at the end of a row, and returns the rest of the row.
func unseal(k, v []byte) ([]byte, error) {
	n := len(v) - crc32.Size
	if n < 0 || binary.BigEndian.Uint32(v[n:]) != crc32.Update(crc32.Checksum(k, castagnoli), castagnoli, v[:n]) {
		return nil, corrupt("checksum mismatch in row %x of the raft log", k)
	}
	return v[:n:n], nil
}

// decodeEntry decodes an entry, which aliases v.
func decodeEntry(k, v []byte) (e Entry, err error) {
	if v, err = unseal(k, v); err != nil {
		return e, err
	}
	be, f := binary.BigEndian, fields{b: v}
	version := f.byte()
	e.Type, e.Term = f.byte(), be.Uint64(f.take(8))
	f.take(8) // the total size of the earlier entries
	e.AppendedAt = time.Unix(int64(be.Uint64(f.take(8))), int64(be.Uint32(f.take(4)))).UTC()
	extensions, data := uint64(be.Uint32(f.take(4))), uint64(be.Uint32(f.take(4)))
	if len(k) == 1+8 {
		e.Index = be.Uint64(k[1:])
	}
	if f.short || version != 1 || e.Index == 0 || extensions+data != uint64(len(f.b)) {
		return Entry{}, corrupt("invalid entry %x in the raft log", k)
	}
	e.Extensions, e.Data = f.b[:extensions:extensions], f.b[extensions:]
	return e, nil
}

// Entry returns the entry at an index from First to Last.
func (l *Log) Entry(index uint64) (Entry, error) {
	k := binary.BigEndian.AppendUint64([]byte{logEntry}, index)
	v, err := l.get(k)
	if err != nil {
		return Entry{}, err
	}
	if v == nil {
		return Entry{}, corrupt("entry %d is missing from the raft log", index)
	}
	return decodeEntry(k, v)
}

// Stable calls fn with each value in raft's stable store. A number has 8 bytes, big endian.
func (l *Log) Stable(fn func(key string, value []byte) error) error {
	return l.scan([]byte{logStable}, []byte{logStable + 1}, false, func(k, v []byte) error {
		v, err := unseal(k, v)
		if err != nil {
			return err
		}
		if len(v) == 0 || v[0] != 1 {
			return corrupt("invalid value of %q in the raft log", k[1:])
		}
		return fn(string(k[1:]), bytes.Clone(v[1:]))
	})
}
