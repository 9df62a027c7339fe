package replkv

import (
	"context"
	"iter"
	"math"

	"github.com/replkv/replkv/internal/base/hidden"
	"github.com/replkv/replkv/internal/base/leasemove"
	"github.com/replkv/replkv/internal/codec/leasetable"
	"github.com/replkv/replkv/internal/member/lease"
	"github.com/replkv/replkv/kv"
)

// Leases returns all leases, sorted by ID. See kv.Lessor.
func (db *DB) Leases(ctx context.Context) ([]LeaseInfo, error) {
	return joinLeasePages(serviceBackend{db}.LeasePages(ctx))
}

func joinLeasePages(pages iter.Seq2[[]leasemove.Info, error]) ([]LeaseInfo, error) {
	var all []LeaseInfo
	for page, err := range pages {
		if err != nil {
			return nil, err
		}
		for _, l := range page {
			all = append(all, l.LeaseInfo)
		}
	}
	return all, nil
}

// LeasePages implements service.Backend. RequestTimeout applies to each page.
func (b serviceBackend) LeasePages(ctx context.Context) iter.Seq2[[]leasemove.Info, error] {
	const name = "Leases"
	return func(yield func([]leasemove.Info, error) bool) {
		if err := b.awaitOwnCluster(ctx, name, &kv.ReadOptions{}); err != nil {
			yield(nil, err)
			return
		}
		var last LeaseID // after a repair, the list goes on behind it
		_, err := despiteDamage(ctx, b.DB, func() (none struct{}, _ error) {
			leases, release, err := b.freezeLeases(ctx, name)
			if err != nil {
				return none, err
			}
			defer release()
			for rows, err := range b.leaseRows(ctx, name, leases, last) {
				if err != nil {
					return none, err
				}
				page, err := b.liveLeases(ctx, name, rows)
				if !yield(page, err) || err != nil {
					break
				}
				last = rows[len(rows)-1].ID
			}
			return none, nil
		})
		if err != nil {
			yield(nil, err)
		}
	}
}

// freezeLeases returns this member's leases, so that a list of them ends beside writers. They are
// closed in the background, because a read may be waiting for the disk, when release is called or
// the DB stops.
func (db *DB) freezeLeases(ctx context.Context, name string) (_ leasetable.Frozen, release func(), _ error) {
	leases, err := fromDisk(ctx, db, name, hidden.Of(db.state).Rows.Freeze, leasetable.Frozen.Close)
	if err != nil {
		return nil, nil, err
	}
	needed, release := context.WithCancel(db.ctx)
	context.AfterFunc(needed, leases.Close)
	return leases, release, nil
}

// leaseRows yields the leases above an ID in pages, sorted by ID. It needs no quorum.
func (db *DB) leaseRows(ctx context.Context, name string, leases leasetable.Frozen, after LeaseID) iter.Seq2[[]leasetable.Lease, error] {
	return func(yield func([]leasetable.Lease, error) bool) {
		for last := after; last < math.MaxInt64; {
			rows, err := fromDisk(ctx, db, name, func() ([]leasetable.Lease, error) { return leases.Page(last+1, lease.MaxIDs) }, nil)
			if err != nil {
				yield(nil, err)
				return
			}
			if len(rows) == 0 || !yield(rows, nil) || len(rows) < lease.MaxIDs {
				return
			}
			last = rows[len(rows)-1].ID
		}
	}
}

// liveLeases asks the leader for the times of leases, and leaves out those that have ended.
func (db *DB) liveLeases(ctx context.Context, name string, rows []leasetable.Lease) ([]leasemove.Info, error) {
	ids := make([]LeaseID, len(rows))
	for i := range rows {
		ids[i] = rows[i].ID
	}
	ctx, cancel := db.calls.Deadline(ctx)
	defer cancel()
	states, err := db.leases.Ask(ctx, false, ids)
	if err != nil {
		return nil, db.calls.Failed(ctx, name, OutcomeNotDone, err)
	}
	live := make([]leasemove.Info, 0, len(rows))
	for i, s := range states {
		if s.TTL > 0 {
			info := LeaseInfo{ID: ids[i], TTL: s.TTL, Remaining: s.Remaining}
			live = append(live, leasemove.Info{LeaseInfo: info, Kind: leasemove.KindOf(rows[i].Own)})
		}
	}
	return live, nil
}
