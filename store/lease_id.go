package store

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/kvimpl"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// This file chooses the ID of a lease that a TTL creates.

// freeLeaseID returns the ID of a new lease for the change that rev and sub identify.
func (a *applier) freeLeaseID(rev, sub uint64) (uint64, error) {
	id := a.ttlLeaseID(rev, sub)
	if a.st.diskLeases > 0 {
		if err := a.leases.drawn.cover(a.db, kv.LeaseID(id)); err != nil {
			return 0, err
		}
	}
	for {
		taken, err := a.lease(id)
		if err != nil || (id != 0 && taken == nil) {
			return id, err
		}
		// The next candidate is pseudo-random, so that a user cannot slow down many Sets by
		// occupying consecutive IDs.
		id = (id*0x9e3779b97f4a7c15 + 1) & command.MaxLeaseID
	}
}

// ttlLeaseID returns the first candidate for the ID of a key's own lease. From format 4 on, it
// depends on the writer's session, which no other caller knows. Otherwise a caller could have a
// Revoke of that ID authorized while the lease has no key yet. The high bits follow the revision,
// so that the rows of new leases lie together. The keys of one transaction get consecutive IDs,
// because their leases do not exist yet.
func (a *applier) ttlLeaseID(rev, sub uint64) uint64 {
	if a.st.Format() < command.Format4 || a.writer == command.NoSession {
		return (rev<<20 + sub) & command.MaxLeaseID
	}
	var input [24]byte
	copy(input[:], a.writer[:])
	binary.BigEndian.PutUint64(input[16:], rev)
	sum := sha256.Sum256(input[:])
	n := (binary.BigEndian.Uint64(sum[:])>>24 + sub) % (1 << 39)
	return (rev>>10<<40 | n>>19<<20 | kvimpl.DrawnBit | n%(1<<19)) & command.MaxLeaseID
}

// drawnIDs saves the read that shows a new ID to be free. It is a filter of the committed leases on
// disk in the range from which ttlLeaseID draws at present. It never affects a result.
type drawnIDs struct {
	from, to uint64
	seen     [1 << 10]uint64 // a bit for each value of 16 random bits of an ID
}

// drawnRange is the size of the range that 1,024 revisions share.
const drawnRange = 1 << 40

func (d *drawnIDs) covers(id kv.LeaseID) bool { return d.from <= uint64(id) && uint64(id) < d.to }

func (d *drawnIDs) bit(id kv.LeaseID) (word *uint64, mask uint64) {
	n := uint16(id >> 20)
	return &d.seen[n/64], 1 << (n % 64)
}

// cover moves the filter to the range of an ID.
func (d *drawnIDs) cover(r pebble.Reader, id kv.LeaseID) (err error) {
	if d.covers(id) {
		return nil
	}
	from := uint64(id) / drawnRange * drawnRange
	next := drawnIDs{from: from, to: from + drawnRange}
	for key := range row.Keys(r, row.NumberKey(row.SpaceDiskLease, next.from), row.NumberKey(row.SpaceDiskLease, next.to), &err) {
		taken, _, err := row.SplitNumberKey(key)
		if err != nil {
			return err
		}
		next.add(kv.LeaseID(taken))
	}
	if err == nil {
		*d = next
	}
	return err
}

func (d *drawnIDs) add(id kv.LeaseID) {
	if word, mask := d.bit(id); d.covers(id) {
		*word |= mask
	}
}

// lacks reports whether it is certain that no committed lease on disk has an ID.
func (d *drawnIDs) lacks(id kv.LeaseID) bool {
	word, mask := d.bit(id)
	return d.covers(id) && *word&mask == 0
}
