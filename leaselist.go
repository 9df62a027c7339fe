package replkv

import (
	"context"
	"iter"
	"math"
	"slices"

	"github.com/replkv/replkv/internal/base/hidden"
	"github.com/replkv/replkv/internal/base/leasemove"
	"github.com/replkv/replkv/internal/codec/leasetable"
	"github.com/replkv/replkv/internal/member/lease"
	"github.com/replkv/replkv/kv"
)

// Leases returns all leases, sorted by ID. See kv.Lessor.
func (db *DB) Leases(ctx context.Context) (all []LeaseInfo, err error) {
	for page, err := range (serviceBackend{db}).LeasePages(ctx) {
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
		for rows, err := range b.leaseRows(ctx, name) {
			var page []leasemove.Info
			if err == nil {
				page, err = b.liveLeases(ctx, name, rows)
			}
			if !yield(page, err) || err != nil {
				return
			}
		}
	}
}

// leaseRows yields this member's leases in pages, sorted by ID. It needs no quorum.
//
// New leases mostly have higher IDs, so a slow reader might never reach the end. After twice as many leases as there were
// at the start, leaseRows therefore reads all the rest at once.
func (db *DB) leaseRows(ctx context.Context, name string) iter.Seq2[[]leasetable.Lease, error] {
	return func(yield func([]leasetable.Lease, error) bool) {
		paged := 2 * db.state.LeaseCount()
		for last := LeaseID(0); last < math.MaxInt64; {
			limit := lease.MaxIDs
			if paged < 0 {
				limit = math.MaxInt / 2
			}
			rows, err := fromState(ctx, db, name, func() ([]leasetable.Lease, error) {
				return hidden.Of(db.state).Rows.Page(last+1, limit)
			}, nil)
			if err != nil {
				yield(nil, err)
				return
			}
			for page := range slices.Chunk(rows, lease.MaxIDs) {
				if !yield(page, nil) {
					return
				}
			}
			if len(rows) < limit {
				return
			}
			paged -= len(rows)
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
