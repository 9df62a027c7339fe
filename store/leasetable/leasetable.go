// Package leasetable keeps the leases of a state in memory, in a packed form without pointers. The
// state writes the table, and the leader's timers read it, so that a member holds each lease once.
// It also describes the leases that are only on disk.
//
// Package store is the only writer, and changes the table in Apply. Packages lease and consensus
// read it.
package leasetable

import (
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/internal/base/collection"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
)

// Lease has the fields of store.Lease.
type Lease struct {
	ID             kv.LeaseID
	Generation     uint64
	TTL, Remaining time.Duration
	Since          command.Since
	Keys, KeyBytes uint64
	Own            bool
}

// Runs reports whether the running time counts against Remaining.
func (l Lease) Runs() bool { return l.Since != 0 }

// packed is a Lease without its ID, in 24 bytes. The times are in milliseconds, so they reach 34
// years.
type packed struct {
	generation, ttl, remaining, since uint40
	keyBytes                          uint16
	keys                              uint8
	form                              form
}

type form uint8

const (
	granted form = iota
	own
	large // the lease does not fit, and is in Table.large
)

type uint40 [5]byte

func to40(v uint64) uint40 {
	return uint40{byte(v), byte(v >> 8), byte(v >> 16), byte(v >> 24), byte(v >> 32)}
}

func (u *uint40) get() uint64 {
	return uint64(u[0]) | uint64(u[1])<<8 | uint64(u[2])<<16 | uint64(u[3])<<24 | uint64(u[4])<<32
}

func pack(l *Lease) packed {
	p := packed{generation: to40(l.Generation), ttl: to40(uint64(l.TTL.Milliseconds())), remaining: to40(uint64(l.Remaining.Milliseconds())),
		since: to40(uint64(l.Since)), keyBytes: uint16(l.KeyBytes), keys: uint8(l.Keys)}
	if l.Own {
		p.form = own
	}
	if p.unpack(l.ID) != *l {
		return packed{form: large}
	}
	return p
}

func (p *packed) unpack(id kv.LeaseID) Lease {
	return Lease{ID: id, Generation: p.generation.get(), TTL: time.Duration(p.ttl.get()) * time.Millisecond,
		Remaining: time.Duration(p.remaining.get()) * time.Millisecond, Since: command.Since(p.since.get()),
		Keys: uint64(p.keys), KeyBytes: uint64(p.keyBytes), Own: p.form == own}
}

// Table is a set of leases. The zero value is empty. Callers of all methods but IsGranted and AnyOwn
// must hold the lock, except that the only goroutine that changes the table may read it without the lock.
type Table struct {
	sync.Mutex
	rows  collection.Table[kv.LeaseID, packed]
	large collection.Table[kv.LeaseID, Lease]
	// Replaced counts the calls of Replace.
	Replaced int
	// The state publishes these numbers of leases for readers without the lock. Those from Grant
	// are among those in memory.
	InMemory, FromGrant, OnDisk atomic.Int64

	granted                      int
	grantedKeys, grantedKeyBytes uint64
}

// AnyOwn reports whether any key has a TTL.
func (t *Table) AnyOwn() bool { return t.OnDisk.Load() > 0 || t.InMemory.Load() > t.FromGrant.Load() }

// GrantedLeases returns the number of leases from Grant.
func (t *Table) GrantedLeases() int { return t.granted }

// Granted returns the number and the size of the keys of all leases from Grant.
func (t *Table) Granted() (keys, keyBytes uint64) { return t.grantedKeys, t.grantedKeyBytes }

// uncount removes a lease from the sums of Granted, if it exists.
func (t *Table) uncount(id kv.LeaseID) {
	if l, ok := t.Get(id); ok && !l.Own {
		t.granted--
		t.grantedKeys, t.grantedKeyBytes = t.grantedKeys-l.Keys, t.grantedKeyBytes-l.KeyBytes
	}
}

// Replace takes over the leases of another table, which must not be used afterwards.
func (t *Table) Replace(other *Table) {
	t.rows, t.large = other.rows, other.large
	t.grantedKeys, t.grantedKeyBytes = other.Granted()
	t.granted = other.granted
	t.Replaced++
}

// Len returns the number of leases.
func (t *Table) Len() int { return t.rows.Len() }

func (t *Table) at(i int) Lease {
	id, p := t.rows.At(i)
	if p.form != large {
		return p.unpack(id)
	}
	i, _ = t.large.Find(id)
	_, l := t.large.At(i)
	return *l
}

// Get returns a lease, and whether it exists.
func (t *Table) Get(id kv.LeaseID) (Lease, bool) {
	if i, ok := t.rows.Find(id); ok {
		return t.at(i), true
	}
	return Lease{}, false
}

// IsGranted reports whether a lease exists and is from Grant. It takes the lock itself.
func (t *Table) IsGranted(id kv.LeaseID) bool {
	t.Lock()
	defer t.Unlock()
	l, there := t.Get(id)
	return there && !l.Own
}

// Set adds or changes a lease.
func (t *Table) Set(l Lease) {
	t.uncount(l.ID)
	if !l.Own {
		t.granted++
		t.grantedKeys, t.grantedKeyBytes = t.grantedKeys+l.Keys, t.grantedKeyBytes+l.KeyBytes
	}
	p := pack(&l)
	t.rows.Set(l.ID, p)
	if p.form == large {
		t.large.Set(l.ID, l)
	} else if i, ok := t.large.Find(l.ID); ok {
		t.large.Remove(i)
	}
}

// Delete removes a lease, if it exists.
func (t *Table) Delete(id kv.LeaseID) {
	t.uncount(id)
	if i, ok := t.rows.Find(id); ok {
		t.rows.Remove(i)
	}
	if i, ok := t.large.Find(id); ok {
		t.large.Remove(i)
	}
}

// Cursor is the position of a walk over a table. The zero value has nothing left to visit.
type Cursor struct{ left int }

// Done reports whether the walk has ended.
func (c Cursor) Done() bool { return c.left == 0 }

// Start begins a walk.
func (t *Table) Start() Cursor { return Cursor{t.Len()} }

// Walk visits up to n more leases. The table may change between two calls. Unless it is replaced,
// the walk visits every lease that exists from its start to its end, and may visit one twice. That
// holds because the walk begins at the last row, and a deletion only moves the last row to a lower
// one.
func (t *Table) Walk(c *Cursor, n int) iter.Seq[Lease] {
	return func(yield func(Lease) bool) {
		for c.left = min(c.left, t.Len()); n > 0 && c.left > 0; n-- {
			c.left--
			if !yield(t.at(c.left)) {
				return
			}
		}
	}
}

// All visits every lease once, in no particular order.
func (t *Table) All() iter.Seq[Lease] { return t.Walk(new(t.Start()), t.Len()) }

// KindOf returns the kind of a lease whose field Own has this value.
func KindOf(own bool) kv.LeaseKind {
	if own {
		return kv.LeaseKindTTL
	}
	return kv.LeaseKindGrant
}
