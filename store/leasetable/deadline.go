package leasetable

import (
	"cmp"
	"math/bits"
	"time"

	"github.com/replkv/replkv/kv"
)

// This file describes the leases that are only on disk. From format 5 on, those are the leases that
// a TTL has created.

// Class groups the leases whose TTLs, in milliseconds, have the same number of bits. It is part of
// the format.
type Class uint8

const (
	// Unstarted is the class of the leases whose time does not run yet, because their entry did not
	// tell the time.
	Unstarted Class = 0
	// Classes is above the class of the longest TTL.
	Classes Class = 45
)

// Deadline is a position in the index of the leases on disk.
type Deadline struct {
	Class Class
	At    uint64 // the running time, in milliseconds
	ID    kv.LeaseID
}

// Before reports whether d comes before other in the index.
func (d Deadline) Before(other Deadline) bool {
	return cmp.Or(cmp.Compare(d.Class, other.Class), cmp.Compare(d.At, other.At), cmp.Compare(d.ID, other.ID)) < 0
}

// Deadline returns the position of a lease on disk. One whose time does not run is always due.
func (l Lease) Deadline() Deadline {
	if !l.Runs() {
		return Deadline{Class: Unstarted, ID: l.ID}
	}
	return Deadline{Class: ClassOf(l.TTL), At: uint64(l.Since) + uint64(l.Remaining.Milliseconds()), ID: l.ID}
}

// ClassOf returns the class of a TTL.
func ClassOf(ttl time.Duration) Class { return Class(bits.Len64(uint64(ttl.Milliseconds()))) }

// Listing is a row of the index.
type Listing struct {
	Deadline
	Keys, KeyBytes uint64
}

// Rows reads leases from a state's files, so its methods may wait for the disk.
type Rows interface {
	// Find returns leases of any kind, in the order of ids. It returns the zero Lease for one that
	// does not exist.
	Find(ids []kv.LeaseID) ([]Lease, error)
	// FindOnDisk is like Find, but ignores the leases in memory.
	FindOnDisk(ids []kv.LeaseID) ([]Lease, error)
	// Keys returns up to limit keys of a lease, in order, that are not below from.
	Keys(id kv.LeaseID, from string, limit int) ([]string, error)
	// Freeze returns the leases as they are at present.
	Freeze() (Frozen, error)
	// Deadlines visits the rest of a class in the index, until visit returns false.
	Deadlines(from Deadline, visit func(Listing) bool) error
}

// Frozen has leases of any kind that no write changes. The state cannot close before it does.
type Frozen interface {
	// Page returns the first n leases whose IDs are not below from.
	Page(from kv.LeaseID, n int) ([]Lease, error)
	// Close waits for a call of Page. Calling it again has no effect.
	Close()
}

// Round counts what one entry has ended in a class, because its time was over.
type Round struct {
	Index        uint64 // of the entry
	Class        Class
	Leases, Keys uint64
}

// Observer learns what apply has committed. Its methods are called while the table is locked, and
// must not block.
type Observer interface {
	// ChangedInMemory is called before the table has the change. there is false if the lease has
	// ended or moved to the disk.
	ChangedInMemory(l Lease, there bool)
	// ChangedOnDisk is called unless the lease has ended. before is zero if the lease is new there.
	ChangedOnDisk(l Lease, before Listing)
	// ExpiredOnDisk is called after the changes of the same commit.
	ExpiredOnDisk(Round)
}
