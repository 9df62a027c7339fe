package store

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
	"github.com/replkv/replkv/store/leasetable"
)

// This file encodes the rows of the leases that are only on disk, and finds the rows of any lease.

const (
	diskLeaseVersion = 1
	deadlineKeyLen   = 1 + 1 + 8 + 8
)

// leaseRow is a lease as it is stored.
type leaseRow struct {
	Lease
	first  string // an attached key that has no row in row.SpaceHeld, or ""; only if onDisk
	onDisk bool   // it is in row.SpaceDiskLease, and not in the table in memory
}

func (l *leaseRow) space() byte {
	if l.onDisk {
		return row.SpaceDiskLease
	}
	return row.SpaceLease
}

func (l *leaseRow) appendKey(dst []byte) []byte {
	return binary.BigEndian.AppendUint64(append(dst, l.space()), uint64(l.ID))
}

func (l *leaseRow) appendValue(dst []byte) []byte {
	if !l.onDisk {
		return l.Lease.append(dst)
	}
	dst = append(dst, diskLeaseVersion)
	used := l.TTL - l.Remaining
	for _, v := range [...]uint64{l.Generation, uint64(l.TTL.Milliseconds()), uint64(used.Milliseconds()), uint64(l.Since), l.Keys, l.KeyBytes} {
		dst = binary.AppendUvarint(dst, v)
	}
	return append(dst, l.first...)
}

// decodeLeaseRow decodes a row of row.SpaceLease or row.SpaceDiskLease.
func decodeLeaseRow(key, value []byte) (l leaseRow, err error) {
	if len(key) != row.NumberKeyLen {
		return l, fmt.Errorf("%w: invalid lease key %x", kv.ErrCorrupt, key)
	}
	if key[0] == row.SpaceDiskLease {
		l, err = decodeDiskLease(value)
	} else {
		l.Lease, err = decodeLease(value)
	}
	l.ID = kv.LeaseID(binary.BigEndian.Uint64(key[1:]))
	return l, err
}

func decodeDiskLease(b []byte) (leaseRow, error) {
	v, first, err := row.Decode("lease", b, diskLeaseVersion, 6)
	if err != nil {
		return leaseRow{}, err
	}
	ttl, used, since := v[1], v[2], v[3]
	l := Lease{Own: true, Generation: v[0], TTL: millis(ttl), Remaining: millis(ttl - used), Keys: v[4], KeyBytes: v[5]}
	if !validTTL(ttl) || used > ttl || since > command.MaxClockMillis+1 || (len(first) > 0 && l.Keys == 0) {
		return leaseRow{}, fmt.Errorf("%w: invalid lease row: TTL %d ms, %d ms used, since %d, %d keys", kv.ErrCorrupt, ttl, used, since, l.Keys)
	}
	l.Since = command.Since(since)
	return leaseRow{Lease: l, first: string(first), onDisk: true}, nil
}

func validTTL(ms uint64) bool { return ms >= command.MinLeaseTTL && ms <= command.MaxLongLeaseTTL }

func (l *leaseRow) listing() leasetable.Listing {
	return leasetable.Listing{Deadline: l.forTable().Deadline(), Keys: l.Keys, KeyBytes: l.KeyBytes}
}

func appendDeadlineKey(dst []byte, d leasetable.Deadline) []byte {
	dst = append(dst, row.SpaceDeadline, byte(d.Class))
	dst = binary.BigEndian.AppendUint64(dst, d.At)
	return binary.BigEndian.AppendUint64(dst, uint64(d.ID))
}

func appendListing(dst []byte, l leasetable.Listing) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(dst, l.Keys), l.KeyBytes)
}

func decodeListing(key, value []byte) (leasetable.Listing, error) {
	r := row.Reader{Rest: value}
	l := leasetable.Listing{Keys: r.Uvarint(), KeyBytes: r.Uvarint()}
	if len(key) != deadlineKeyLen || r.Short || len(r.Rest) > 0 {
		return l, fmt.Errorf("%w: invalid row of the deadline %x", kv.ErrCorrupt, key)
	}
	l.Class = leasetable.Class(key[1])
	l.At = binary.BigEndian.Uint64(key[2:])
	l.ID = kv.LeaseID(binary.BigEndian.Uint64(key[10:]))
	return l, nil
}

var leaseSpaces = []byte{row.SpaceDiskLease, row.SpaceLease}

// leaseReader reads the rows of many leases with one iterator for each space, because a new
// iterator would open a table in each level. That is cheapest if the IDs ascend. The rows must not
// change until it is closed.
type leaseReader struct {
	from      pebble.Reader
	iterators [row.SpaceDiskLease + 1]*pebble.Iterator
	bounds    [2][row.NumberKeyLen]byte // buffers
	previous  kv.LeaseID
}

// seek returns an iterator over the rows of a lease in a space, at the first of them.
func (r *leaseReader) seek(space byte, id kv.LeaseID) (_ *pebble.Iterator, err error) {
	defer row.Unpanic(&err)
	if r.iterators[space] == nil {
		if r.iterators[space], err = r.from.NewIter(nil); err != nil {
			return nil, row.AsCorrupt(err)
		}
	}
	lower := binary.BigEndian.AppendUint64(append(r.bounds[0][:0], space), uint64(id))
	upper := binary.BigEndian.AppendUint64(append(r.bounds[1][:0], space), uint64(id)+1)
	it := r.iterators[space]
	it.SetBounds(lower, upper)
	it.SeekGE(lower)
	return it, row.AsCorrupt(it.Error())
}

// findIn returns the row of a lease in a space, and whether it has one.
func (r *leaseReader) findIn(space byte, id kv.LeaseID) (l leaseRow, there bool, err error) {
	key := row.NumberKey(space, uint64(id))
	value, err := r.value(key, id)
	if value == nil || err != nil {
		return l, false, err
	}
	l, err = decodeLeaseRow(key, value)
	return l, err == nil, err
}

// value returns the row of a lease, or nil. It looks up one that is far from the previous one by
// itself, because an iterator would read a block in each level, and not only in the one that has
// the row.
func (r *leaseReader) value(key []byte, id kv.LeaseID) ([]byte, error) {
	near := id >= r.previous && id-r.previous < drawnRange/16
	r.previous = id
	if !near {
		return row.Get(r.from, key)
	}
	it, err := r.seek(key[0], id)
	if err != nil || !it.Valid() {
		return nil, err
	}
	return row.ReadValue(it)
}

// find is like findIn, for several spaces. r must read a snapshot, because a lease can move.
func (r *leaseReader) find(id kv.LeaseID, spaces ...byte) (l leaseRow, there bool, err error) {
	if id <= 0 {
		return l, false, nil
	}
	for _, space := range spaces {
		l, there, err = r.findIn(space, id)
		if there || err != nil {
			break
		}
	}
	return l, there, err
}

// keys returns the sorted keys of a lease.
func (r *leaseReader) keys(l *leaseRow) (keys []string, err error) {
	if l.first != "" {
		keys = append(keys, l.first)
	}
	if uint64(len(keys)) == l.Keys {
		return keys, nil
	}
	it, err := r.seek(row.SpaceHeld, l.ID)
	if err != nil {
		return nil, err
	}
	for ; it.Valid(); it.Next() {
		keys = append(keys, string(it.Key()[row.NumberKeyLen:]))
	}
	slices.Sort(keys)
	return keys, row.AsCorrupt(it.Error())
}

func (r *leaseReader) close() {
	for _, it := range r.iterators {
		if it != nil {
			it.Close() // its error has been returned
		}
	}
	*r = leaseReader{}
}

// visitLeases visits the leases of a space from an ID onwards, until visit returns false.
func visitLeases(r pebble.Reader, space byte, from kv.LeaseID, visit func(Lease) bool) (err error) {
	lower, upper := row.SpaceBounds(space)
	if from > 0 {
		lower = row.NumberKey(space, uint64(from))
	}
	for key, value := range row.All(r, lower, upper, &err) {
		l, err := decodeLeaseRow(key, value)
		if err != nil || !visit(l.Lease) {
			return err
		}
	}
	return err
}
