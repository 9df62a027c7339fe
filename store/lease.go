package store

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/internal/row"
	"github.com/replkv/replkv/store/leasetable"
)

// Lease is the replicated part of a lease, which is the same on all members. Only the leader's
// clock determines how much time is left.
type Lease struct {
	ID kv.LeaseID
	// Generation is the index of the entry that granted the lease. It distinguishes this lease from
	// earlier ones with the same id, so that a decision about an earlier lease does not affect this
	// one.
	Generation uint64
	TTL        time.Duration
	// Remaining is the remaining time that was last written to the log. It never exceeds TTL. A new
	// leader must give the lease at least this much time. From format 4 on, the time that leaders have
	// run since then may be deducted, as Store.Leases does.
	Remaining time.Duration
	Keys      uint64 // number of attached keys
	KeyBytes  uint64 // total size of these keys
	// Own is true if the lease was created by a Set with a TTL. Such a lease ends when it has no keys
	// left.
	Own bool

	// Since is the running time at which Remaining was left, or 0.
	Since command.Since
}

const leaseVersion = 3

// The flags of a lease's row.
const (
	leaseOwn  = 1
	leaseRuns = 2 // from format 4 on; its command.Since follows
)

func (l *Lease) append(dst []byte) []byte {
	flags, since := uint64(0), uint64(l.Since)
	if l.Own {
		flags |= leaseOwn
	}
	if since != 0 {
		flags |= leaseRuns
	}
	dst = append(dst, leaseVersion)
	for _, v := range [...]uint64{flags, l.Generation, uint64(l.TTL.Milliseconds()), uint64(l.Remaining.Milliseconds()), l.Keys, l.KeyBytes} {
		dst = binary.AppendUvarint(dst, v)
	}
	if since != 0 {
		dst = binary.AppendUvarint(dst, since)
	}
	return dst
}

func decodeLease(b []byte) (Lease, error) {
	v, rest, err := row.Decode("lease", b, leaseVersion, 6)
	if err != nil {
		return Lease{}, err
	}
	l := Lease{Own: v[0]&leaseOwn != 0, Generation: v[1], TTL: millis(v[2]), Remaining: millis(v[3]), Keys: v[4], KeyBytes: v[5]}
	r, runs := row.Reader{Rest: rest}, v[0]&leaseRuns != 0
	if runs {
		l.Since = command.Since(r.Uvarint())
	}
	if len(r.Rest) > 0 || r.Short || runs && l.Since == 0 || v[0] > leaseOwn|leaseRuns || v[2] > command.MaxLongLeaseTTL || v[3] > v[2] {
		return Lease{}, fmt.Errorf("%w: invalid lease row: flags %#x, TTL %d ms, %d ms remaining, %d trailing bytes", kv.ErrCorrupt, v[0], v[2], v[3], len(r.Rest))
	}
	return l, nil
}

func millis(ms uint64) time.Duration { return time.Duration(ms) * time.Millisecond }

func loadLeases(db *pebble.DB) (*leasetable.Table, error) {
	out := new(leasetable.Table)
	err := visitLeases(db, row.SpaceLease, 0, func(l Lease) bool {
		out.Set(l.forTable())
		return true
	})
	return out, err
}

func (l *Lease) forTable() leasetable.Lease {
	return leasetable.Lease{ID: l.ID, Generation: l.Generation, TTL: l.TTL, Remaining: l.Remaining, Since: l.Since, Keys: l.Keys, KeyBytes: l.KeyBytes, Own: l.Own}
}

func leaseFromTable(x leasetable.Lease) Lease {
	l := Lease{ID: x.ID, Generation: x.Generation, TTL: x.TTL, Remaining: x.Remaining, Keys: x.Keys, KeyBytes: x.KeyBytes, Own: x.Own}
	l.Since = x.Since
	return l
}

// leases returns the leases in memory as of the last committed batch. The leader's timers also read them. Only apply changes them.
func (s *Store) leases() *leasetable.Table { return &s.LeaseTable }

// adoptLeases replaces all leases.
func (s *Store) adoptLeases(loaded *leasetable.Table, onDisk int64) {
	t := s.leases()
	t.Lock()
	defer t.Unlock()
	t.Replace(loaded)
	s.countLeases(t, onDisk)
	s.apply.applier.leases.adopt(t)
}

// countLeases publishes the figures that others read without the table's lock, which the caller holds.
func (s *Store) countLeases(t *leasetable.Table, onDisk int64) {
	s.leaseCount.Store(int64(t.Len()) + onDisk)
	t.InMemory.Store(int64(t.Len()))
	t.FromGrant.Store(int64(t.GrantedLeases()))
	t.OnDisk.Store(onDisk)
	if own := s.opts.Limits; own != nil {
		own.Promised.Store(disk.Promised(t.Granted()))
	}
}

// LeaseCount returns the number of leases.
func (s *Store) LeaseCount() int { return int(s.leaseCount.Load()) }

// LeaseKeys returns the sorted keys of a lease, and whether the lease exists.
func (s *Store) LeaseKeys(id kv.LeaseID) (keys []string, there bool, err error) {
	err = s.readLeases(func(r *leaseReader) (err error) {
		var l leaseRow
		if l, there, err = r.find(id, leaseSpaces...); there {
			keys, err = r.keys(&l)
		}
		return err
	})
	return keys, there, err
}

// NextLeaseKey returns the lowest key of a lease that is not below from, or "" if there is none.
func (s *Store) NextLeaseKey(id kv.LeaseID, from string) (string, error) {
	keys, err := leaseRows{s}.Keys(id, from, 1)
	if len(keys) == 0 {
		return "", err
	}
	return keys[0], err
}

// HashLeases returns a hash of all leases and their keys, along with the applied index at which it
// was computed. Members at the same index return the same hash.
func (s *Store) HashLeases() (index uint64, sum [32]byte, err error) {
	e, err := s.acquire()
	if err != nil {
		return 0, sum, err
	}
	defer e.Release()
	snap := e.DB.NewSnapshot()
	defer e.ReleaseSnapshot(snap)
	return s.hashLeases(e, snap)
}
