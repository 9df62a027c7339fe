package main

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/internal/base/hidden"
	"github.com/replkv/replkv/internal/base/leasemove"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
)

// A leaseFinder looks up the leases of the keys that export and copy read.
type leaseFinder interface {
	// find returns a result for each ID. Its TTL is 0 if the lease has ended.
	find(ctx context.Context, ids []kv.LeaseID) ([]leasemove.Info, error)
	close()
}

type leasedItem struct {
	kv.Item
	info leasemove.Info
}

// The leases of this many items are looked up together.
const (
	findItems = 4096
	findBytes = 1 << 20
)

// withLeases adds its lease to each item.
func withLeases(ctx context.Context, items iter.Seq2[kv.Item, error], leases leaseFinder) iter.Seq2[leasedItem, error] {
	return func(yield func(leasedItem, error) bool) {
		var held []kv.Item
		size := 0
		for item, err := range items {
			if err != nil {
				if yieldLeased(ctx, held, leases, yield) {
					yield(leasedItem{}, err)
				}
				return
			}
			held = append(held, item)
			size += len(item.Key) + len(item.Value)
			if held[0].Lease != 0 && len(held) < findItems && size < findBytes {
				continue
			}
			if !yieldLeased(ctx, held, leases, yield) {
				return
			}
			clear(held)
			held = held[:0]
			size = 0
		}
		yieldLeased(ctx, held, leases, yield)
	}
}

// yieldLeased returns false if the sequence must end. The error of a lookup comes with the first item.
func yieldLeased(ctx context.Context, items []kv.Item, leases leaseFinder, yield func(leasedItem, error) bool) bool {
	var ids []kv.LeaseID
	for _, item := range items {
		if item.Lease != 0 {
			ids = append(ids, item.Lease)
		}
	}
	slices.Sort(ids)
	ids = slices.Compact(ids)
	var infos []leasemove.Info
	if len(ids) > 0 {
		var err error
		if infos, err = leases.find(ctx, ids); err != nil {
			yield(leasedItem{Item: items[0]}, err)
			return false
		}
	}
	for _, item := range items {
		out := leasedItem{Item: item}
		if i, found := slices.BinarySearch(ids, item.Lease); found {
			out.info = infos[i]
		}
		if !yield(out, nil) {
			return false
		}
	}
	return true
}

// storedLeases finds the leases of a state that no member runs.
type storedLeases struct{ state *store.Store }

func (storedLeases) close() {}

func (s storedLeases) find(_ context.Context, ids []kv.LeaseID) ([]leasemove.Info, error) {
	rows, err := hidden.Of(s.state).Rows.Find(ids)
	if err != nil {
		return nil, err
	}
	st := s.state.State()
	infos := make([]leasemove.Info, len(rows))
	for i, l := range rows {
		infos[i].LeaseInfo = kv.LeaseInfo{ID: l.ID, TTL: l.TTL, Remaining: hidden.Of(&st).Left(l.Remaining, l.Since)}
		infos[i].Kind = leasemove.KindOf(l.Own)
	}
	return infos, nil
}

// remoteLeases finds the leases of a running cluster. It remembers each answer, so that an export has either all keys of
// a lease or none.
type remoteLeases struct {
	db      *client.Client
	singles int64 // how many more leases it looks up individually, before it lists all
	listed  bool
	known   leaseMap
	ahead   iter.Seq2[kv.Item, error] // the keys for lookAhead; nil once it has run, or if the caller may not list leases
}

func (r *remoteLeases) close() { r.known.close() }

// lookAhead finds the leases of all keys, without waiting for the export's output. A lease may end as soon as its key is
// overwritten, and a later lookup would then leave out that key.
func (r *remoteLeases) lookAhead(ctx context.Context) error {
	keys := r.ahead
	r.ahead = nil
	worthwhile := r.singles * listedPerLookup // with more keys than this, the list is faster
	for _, err := range withLeases(ctx, keys, r) {
		if err != nil || r.listed {
			return err
		}
		worthwhile--
		if worthwhile < 0 {
			return r.list(ctx)
		}
	}
	return nil
}

func (r *remoteLeases) find(ctx context.Context, ids []kv.LeaseID) ([]leasemove.Info, error) {
	if r.ahead != nil {
		if err := r.lookAhead(ctx); err != nil {
			return nil, err
		}
	}
	infos := make([]leasemove.Info, len(ids))
	var missing []*leasemove.Info
	for i, id := range ids {
		note, found, err := r.known.get(id)
		if err != nil {
			return nil, err
		}
		infos[i].LeaseInfo = kv.LeaseInfo{ID: id, TTL: time.Duration(note[0]), Remaining: time.Duration(note[1])}
		infos[i].Kind = leasemove.Kind(note[2])
		if !found && !r.listed {
			missing = append(missing, &infos[i])
		}
	}
	if int64(len(missing)) <= r.singles {
		r.singles -= int64(len(missing))
		err := r.lookUp(ctx, missing)
		if errors.Is(err, kv.ErrPermissionDenied) && r.list(ctx) == nil { // an application may allow only the list
			return r.find(ctx, ids)
		}
		return infos, err
	}
	if err := r.list(ctx); err != nil {
		return nil, err
	}
	return r.find(ctx, ids)
}

func (r *remoteLeases) remember(l *leasemove.Info) error {
	return r.known.put(l.ID, leaseNote{int64(l.TTL), int64(l.Remaining), int64(l.Kind)})
}

// lookUp completes leases of which only the ID is set.
func (r *remoteLeases) lookUp(ctx context.Context, leases []*leasemove.Info) error {
	_, err := concurrently(leases, func(l *leasemove.Info) error {
		info, err := r.db.TimeToLive(ctx, l.ID, leasemove.KindTo(&l.Kind))
		if errors.Is(err, kv.ErrLeaseNotFound) {
			return nil
		}
		l.LeaseInfo = info
		return err
	})
	for i := 0; i < len(leases) && err == nil; i++ {
		err = r.remember(leases[i])
	}
	return err
}

func (r *remoteLeases) list(ctx context.Context) error {
	for page, err := range (*hidden.Of(r.db)).LeasePages(ctx) {
		for i := 0; i < len(page) && err == nil; i++ {
			err = r.remember(&page[i])
		}
		if err != nil {
			return err
		}
	}
	r.listed = true
	return nil
}

// leaseCallers is how many leases are looked up or created at once.
const leaseCallers = 128

// concurrently calls do for each lease, until a call fails. It returns how many leases come before the first that has
// failed, and that error.
func concurrently[L any](leases []L, do func(L) error) (done int, err error) {
	errs := make([]error, len(leases))
	var next atomic.Int64
	var callers sync.WaitGroup
	for range min(len(leases), leaseCallers) {
		callers.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(leases)); i = next.Add(1) - 1 {
				if errs[i] = do(leases[i]); errs[i] != nil {
					next.Store(int64(len(leases)))
				}
			}
		})
	}
	callers.Wait()
	for i, err := range errs {
		if err != nil {
			return i, err
		}
	}
	return len(leases), nil
}
