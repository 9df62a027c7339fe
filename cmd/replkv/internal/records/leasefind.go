package records

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/internal/base/quote"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/leasetable"
)

// A LeaseFinder looks up the leases of the keys that export and copy read.
type LeaseFinder interface {
	// Find returns a result for each ID. Its TTL is 0 if the lease has ended.
	Find(ctx context.Context, ids []kv.LeaseID) ([]kv.LeaseInfo, error)
	// Follow takes items whose lease has ended. If a later write has moved the key to another lease
	// or to none, the item gets that one.
	Follow(ctx context.Context, items []*LeasedItem) error
	// Close removes the temporary file, if the finder has one.
	Close()
}

// LeasedItem is an item with its lease.
type LeasedItem struct {
	kv.Item
	Info kv.LeaseInfo // its TTL is 0 if the item has no lease, or if the lease has ended
}

// WithLeases looks up the leases of several items together, up to these limits.
const (
	findItems = 4096
	FindBytes = 1 << 20
)

// WithLeases adds its lease to each item.
func WithLeases(ctx context.Context, items iter.Seq2[kv.Item, error], leases LeaseFinder) iter.Seq2[LeasedItem, error] {
	return func(yield func(LeasedItem, error) bool) {
		var held []kv.Item
		size := 0
		for item, err := range items {
			if err != nil {
				if yieldLeased(ctx, held, leases, yield) {
					yield(LeasedItem{}, err)
				}
				return
			}
			held = append(held, item)
			size += len(item.Key) + len(item.Value)
			if held[0].Lease != 0 && len(held) < findItems && size < FindBytes {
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

// yieldLeased returns false if the sequence must end. The error of a lookup comes with the first
// item.
func yieldLeased(ctx context.Context, items []kv.Item, leases LeaseFinder, yield func(LeasedItem, error) bool) bool {
	var ids []kv.LeaseID
	for _, item := range items {
		if item.Lease != 0 {
			ids = append(ids, item.Lease)
		}
	}
	slices.Sort(ids)
	ids = slices.Compact(ids)
	leased, err := addLeases(ctx, items, ids, leases)
	if err != nil {
		yield(LeasedItem{Item: items[0]}, err)
		return false
	}
	for _, item := range leased {
		if !yield(item, nil) {
			return false
		}
	}
	return true
}

// addLeases takes the sorted IDs of the items' leases.
func addLeases(ctx context.Context, items []kv.Item, ids []kv.LeaseID, leases LeaseFinder) ([]LeasedItem, error) {
	leased := make([]LeasedItem, len(items))
	for i, item := range items {
		leased[i].Item = item
	}
	if len(ids) == 0 {
		return leased, nil
	}
	infos, err := leases.Find(ctx, ids)
	if err != nil {
		return nil, err
	}
	var ended []*LeasedItem
	for i, item := range items {
		if at, found := slices.BinarySearch(ids, item.Lease); found {
			leased[i].Info = infos[at]
			if infos[at].TTL == 0 && parseHead(item.Value).Chunks == 0 { // a blob's chunks have ended with the lease
				ended = append(ended, &leased[i])
			}
		}
	}
	return leased, leases.Follow(ctx, ended)
}

// LeasesOfState returns the finder for a state that no member runs.
func LeasesOfState(state *store.Store) LeaseFinder { return storedLeases{state} }

// storedLeases finds no lease if state is nil.
type storedLeases struct{ state *store.Store }

func (storedLeases) Close() {}

func (storedLeases) Follow(context.Context, []*LeasedItem) error { return nil }

func (s storedLeases) Find(_ context.Context, ids []kv.LeaseID) ([]kv.LeaseInfo, error) {
	if s.state == nil {
		return make([]kv.LeaseInfo, len(ids)), nil
	}
	rows, err := s.state.LeaseRows().Find(ids)
	if err != nil {
		return nil, err
	}
	st := s.state.State()
	infos := make([]kv.LeaseInfo, len(rows))
	for i, l := range rows {
		infos[i] = kv.LeaseInfo{
			ID:        l.ID,
			TTL:       l.TTL,
			Remaining: st.Clock.Left(l.Remaining, l.Since),
			Kind:      leasetable.KindOf(l.Own),
		}
	}
	return infos, nil
}

// remoteLeases finds the leases of a running cluster. It remembers each answer, so that an export
// has either all keys of a lease or none.
type remoteLeases struct {
	db      *client.Client
	singles int64 // how many more leases it looks up individually, before it lists all
	listed  bool
	known   leaseMap
	ahead   iter.Seq2[kv.Item, error] // the keys for lookAhead; nil once it has run, or if the caller may not list leases
}

// ListedPerLookup is about how many leases can be listed in the time that it takes to look up one.
const ListedPerLookup = 16

// LeasesOfPrefix returns the finder for the keys with a prefix, as a scan with opts reads them. To
// list all leases is the fastest way, and leaves them the least time to end during the export. But
// a prefix may have only a few of them.
func LeasesOfPrefix(ctx context.Context, db *client.Client, prefix string, opts ...kv.ScanOption) LeaseFinder {
	r := &remoteLeases{db: db}
	if prefix != "" {
		s, _ := db.Status(ctx) // without it, all leases are listed
		r.singles = s.GetLeases() / ListedPerLookup
		r.ahead = db.Scan(ctx, kv.Prefix(prefix), append([]kv.ScanOption{kv.KeysOnly()}, opts...)...)
	}
	return r
}

// LeasesByLookup returns a finder that looks up each lease, for a caller that may not list them.
func LeasesByLookup(db *client.Client) LeaseFinder {
	return &remoteLeases{db: db, singles: math.MaxInt64}
}

func (r *remoteLeases) Close() { r.known.close() }

// lookAhead finds the leases of all keys, without waiting for the export's output. A lease may end
// as soon as its key is overwritten, and a later lookup would then miss the time that it had left.
func (r *remoteLeases) lookAhead(ctx context.Context) error {
	keys := r.ahead
	r.ahead = nil
	worthwhile := r.singles * ListedPerLookup // with more keys than this, the list is faster
	for _, err := range WithLeases(ctx, keys, r) {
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

func (r *remoteLeases) Find(ctx context.Context, ids []kv.LeaseID) ([]kv.LeaseInfo, error) {
	if r.ahead != nil {
		if err := r.lookAhead(ctx); err != nil {
			return nil, err
		}
	}
	infos := make([]kv.LeaseInfo, len(ids))
	var missing []*kv.LeaseInfo
	for i, id := range ids {
		note, found, err := r.known.get(id)
		if err != nil {
			return nil, err
		}
		infos[i] = kv.LeaseInfo{
			ID:        id,
			TTL:       time.Duration(note[0]),
			Remaining: time.Duration(note[1]),
			Kind:      kv.LeaseKind(note[2]),
		}
		if !found && !r.listed {
			missing = append(missing, &infos[i])
		}
	}
	if int64(len(missing)) <= r.singles {
		r.singles -= int64(len(missing))
		err := r.lookUp(ctx, missing)
		if errors.Is(err, kv.ErrPermissionDenied) && r.list(ctx) == nil { // an application may allow only the list
			return r.Find(ctx, ids)
		}
		return infos, err
	}
	if err := r.list(ctx); err != nil {
		return nil, err
	}
	return r.Find(ctx, ids)
}

func (r *remoteLeases) Follow(ctx context.Context, items []*LeasedItem) error {
	_, err := concurrently(items, func(item *LeasedItem) error { return r.follow(ctx, item) })
	return err
}

// maxMoves limits how often follow finds that a key has left yet another lease.
const maxMoves = 100

// follow leaves the item alone if its key has ended, even if another key has taken its name since.
func (r *remoteLeases) follow(ctx context.Context, item *LeasedItem) error {
	ended := item.Lease
	for range maxMoves {
		now, err := r.db.Get(ctx, item.Key)
		switch {
		case errors.Is(err, kv.ErrNotFound):
			return nil
		case err != nil:
			return err
		case now.CreateRevision != item.CreateRevision, now.Lease == ended:
			return nil
		case now.Lease == 0:
			item.Lease = 0
			return nil
		}
		info, err := r.db.TimeToLive(ctx, now.Lease)
		if !errors.Is(err, kv.ErrLeaseNotFound) {
			item.Lease = now.Lease
			item.Info = info
			return err
		}
		ended = now.Lease
	}
	return fmt.Errorf("key %s gets new leases faster than they can be looked up", quote.Line(item.Key))
}

func (r *remoteLeases) remember(l *kv.LeaseInfo) error {
	return r.known.put(l.ID, leaseNote{int64(l.TTL), int64(l.Remaining), int64(l.Kind)})
}

// lookUp completes leases of which only the ID is set.
func (r *remoteLeases) lookUp(ctx context.Context, leases []*kv.LeaseInfo) error {
	_, err := concurrently(leases, func(l *kv.LeaseInfo) error {
		info, err := r.db.TimeToLive(ctx, l.ID)
		if errors.Is(err, kv.ErrLeaseNotFound) {
			return nil
		}
		*l = info
		return err
	})
	for i := 0; i < len(leases) && err == nil; i++ {
		err = r.remember(leases[i])
	}
	return err
}

func (r *remoteLeases) list(ctx context.Context) error {
	for page, err := range r.db.LeasePages(ctx) {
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

// concurrently calls do for each lease or other item, until a call fails. It returns how many come before
// the first that has failed, and that error.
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
