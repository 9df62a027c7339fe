package store

import (
	"cmp"
	"context"
	"slices"

	"github.com/replkv/replkv/store/internal/row"
)

// visitDiskLeases is for methods that return no error. readLeases reports damage to the store.
func (s *Store) visitDiskLeases(visit func(Lease)) {
	if s.LeaseTable.OnDisk.Load() == 0 {
		return
	}
	_ = s.readLeases(func(r *leaseReader) error {
		return visitLeases(r.from, row.SpaceDiskLease, 0, func(l Lease) bool {
			visit(l)
			return true
		})
	})
}

// Leases returns all leases, sorted by id. Their remaining times are as of the newest entry. From format 5 on, those of
// keys with a TTL are read from the disk, so they are missing if the store is closed or cannot be read.
func (s *Store) Leases() (out []Lease) {
	if n := s.LeaseCount(); n > 0 {
		out = make([]Lease, 0, n+n/16) // before the lock, for which apply waits
	}
	t := s.leases()
	t.Lock()
	st := s.State()
	for l := range t.All() {
		out = append(out, leaseFromTable(l))
	}
	t.Unlock()
	s.visitDiskLeases(func(l Lease) { out = append(out, l) })
	for i := range out {
		l := &out[i]
		l.Remaining, l.Since = st.Clock.Left(l.Remaining, l.Since), 0
	}
	slices.SortFunc(out, func(a, b Lease) int { return cmp.Compare(a.ID, b.ID) })
	return slices.CompactFunc(out, func(a, b Lease) bool { return a.ID == b.ID }) // one may have moved to the disk meanwhile
}

// Sweep immediately removes all compacted history, and returns once it has been removed.
func (s *Store) Sweep() error {
	return s.janitor.ask(context.Background(), func(ctx context.Context, e *database) error { return e.index.Sweep(ctx) })
}
