package store

import (
	"cmp"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
	"github.com/replkv/replkv/store/leasetable"
)

// This file reads leases outside of apply.

// frozenLeases implements leasetable.Frozen.
type frozenLeases struct {
	s *Store
	e *database

	mu   sync.Mutex       // held during each read, so that Close waits for it
	snap *pebble.Snapshot // nil once closed
}

func (s *Store) freezeLeases() (*frozenLeases, error) {
	e, err := s.acquire()
	if err != nil {
		return nil, err
	}
	return &frozenLeases{s: s, e: e, snap: e.DB.NewSnapshot()}, nil
}

func (f *frozenLeases) read(read func(*leaseReader) error) (err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.snap == nil {
		return kv.ErrClosed
	}
	if why := f.e.refusal.Load(); why != nil {
		return *why
	}
	defer f.s.notice(f.e, &err)
	r := leaseReader{from: f.snap}
	defer r.close()
	return read(&r)
}

func (f *frozenLeases) Page(from kv.LeaseID, n int) (out []leasetable.Lease, err error) {
	err = f.read(func(r *leaseReader) error {
		for _, space := range leaseSpaces {
			maxCount := len(out) + n
			err := visitLeases(r.from, space, from, func(l Lease) bool {
				out = append(out, l.forTable())
				return len(out) < maxCount
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
	slices.SortFunc(out, func(a, b leasetable.Lease) int { return cmp.Compare(a.ID, b.ID) })
	return out[:min(n, len(out))], err
}

func (f *frozenLeases) Close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.snap != nil {
		f.e.ReleaseSnapshot(f.snap)
		f.e.Release()
		f.snap = nil
	}
}

// readLeases calls read with a reader of a snapshot.
func (s *Store) readLeases(read func(*leaseReader) error) error {
	f, err := s.freezeLeases()
	if err != nil {
		return err
	}
	defer f.Close()
	return f.read(read)
}

// LeaseRows returns a reader of the leases in the state's files.
func (s *Store) LeaseRows() leasetable.Rows { return leaseRows{s} }

// leaseRows implements leasetable.Rows.
type leaseRows struct{ s *Store }

func (rows leaseRows) Find(ids []kv.LeaseID) ([]leasetable.Lease, error) {
	return rows.find(ids, leaseSpaces...)
}

func (rows leaseRows) FindOnDisk(ids []kv.LeaseID) ([]leasetable.Lease, error) {
	return rows.find(ids, row.SpaceDiskLease)
}

func (rows leaseRows) find(ids []kv.LeaseID, spaces ...byte) ([]leasetable.Lease, error) {
	out := make([]leasetable.Lease, len(ids))
	err := rows.s.readLeases(func(r *leaseReader) error {
		for i, id := range ids {
			l, _, err := r.find(id, spaces...)
			if err != nil {
				return err
			}
			out[i] = l.forTable()
		}
		return nil
	})
	return out, err
}

func (rows leaseRows) Keys(id kv.LeaseID, from string, limit int) (keys []string, err error) {
	err = rows.s.readLeases(func(r *leaseReader) error {
		l, there, err := r.find(id, leaseSpaces...)
		if !there {
			return err
		}
		if l.first != "" && l.first >= from { // it has no row of its own
			keys = append(keys, l.first)
		}
		if l.Keys == 0 || l.Keys == 1 && l.first != "" {
			return nil
		}
		for key := range row.Keys(r.from, row.HeldKey(id, from), row.HeldKey(id+1, ""), &err) {
			if keys = append(keys, string(key[row.NumberKeyLen:])); len(keys) > limit {
				break
			}
		}
		slices.Sort(keys)
		return err
	})
	return keys[:min(limit, len(keys))], err
}

func (rows leaseRows) Deadlines(from leasetable.Deadline, visit func(leasetable.Listing) bool) error {
	return rows.s.readLeases(func(r *leaseReader) (err error) {
		upper := []byte{row.SpaceDeadline, byte(from.Class) + 1}
		for key, value := range row.All(r.from, appendDeadlineKey(nil, from), upper, &err) {
			l, err := decodeListing(key, value)
			if err != nil || !visit(l) {
				return err
			}
		}
		return err
	})
}

func (rows leaseRows) Freeze() (leasetable.Frozen, error) {
	f, err := rows.s.freezeLeases()
	if err != nil {
		return nil, err
	}
	return f, nil
}
