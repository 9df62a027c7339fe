package replkv

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/replkv/replkv/internal/base/hidden"
	"github.com/replkv/replkv/internal/base/verbs"
	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/internal/codec/leasetable"
	"github.com/replkv/replkv/internal/member/lease"
	"github.com/replkv/replkv/internal/member/write"
	"github.com/replkv/replkv/kv"
)

var _ kv.Lessor = (*DB)(nil)

// Grant creates a lease that expires after ttl unless it is kept alive. See kv.Lessor.
func (db *DB) Grant(ctx context.Context, ttl time.Duration, opts ...GrantOption) (LeaseID, error) {
	var o kv.GrantOptions
	for _, opt := range opts {
		opt.ApplyGrant(&o)
	}
	id, err := o.ID, kv.ValidateLeaseTTL(ttl)
	if id == 0 {
		id = verbs.DrawLeaseID()
	}
	if err == nil {
		err = id.Validate()
	}
	if err != nil {
		return 0, db.calls.Wrap("Grant", OutcomeNotDone, err)
	}
	op := write.Grant(id, ttl)
	if _, err := db.writer.Do(ctx, "Grant", &op); err != nil {
		return 0, err
	}
	return id, nil
}

// Revoke ends a lease and deletes its keys at a single revision. See kv.Lessor.
func (db *DB) Revoke(ctx context.Context, id LeaseID) error {
	if err := id.Validate(); err != nil {
		return db.calls.Wrap("Revoke", OutcomeNotDone, err)
	}
	_, err := db.writer.Do(ctx, "Revoke", &command.Op{Kind: command.Revoke, Lease: uint64(id)})
	return err
}

// KeepAliveOnce renews a lease for its full TTL and returns the TTL. See kv.Lessor.
func (db *DB) KeepAliveOnce(ctx context.Context, id LeaseID) (time.Duration, error) {
	s, err := db.leaseState(ctx, "KeepAliveOnce", id, true)
	return s.TTL, err
}

// KeepAlive keeps a lease alive until ctx is done or the lease ends. See kv.Lessor.
func (db *DB) KeepAlive(ctx context.Context, id LeaseID) error {
	return verbs.KeepAlive(ctx, db.ctx, db.cfg.RequestTimeout, func(ctx context.Context) (time.Duration, error) {
		s, err := db.leaseState(ctx, "KeepAlive", id, true)
		return s.TTL, err
	}, nil)
}

// TimeToLive returns a lease and its remaining time. See kv.Lessor.
func (db *DB) TimeToLive(ctx context.Context, id LeaseID, opts ...LeaseOption) (LeaseInfo, error) {
	const name = "TimeToLive"
	var o kv.LeaseOptions
	for _, opt := range opts {
		opt.ApplyLease(&o)
	}
	s, err := db.leaseState(ctx, name, id, false)
	if err != nil {
		return LeaseInfo{}, err
	}
	info := LeaseInfo{ID: id, TTL: s.TTL, Remaining: s.Remaining}
	if !o.Keys {
		return info, nil
	}
	if err := db.await(ctx, name, &kv.ReadOptions{}); err != nil {
		return LeaseInfo{}, err
	}
	if info.Keys, err = db.leaseKeysLocal(ctx, name, id); err != nil { // it may have expired after leaseState returned
		return LeaseInfo{}, err
	}
	return info, nil
}

// Leases returns all leases, sorted by ID. See kv.Lessor.
func (db *DB) Leases(ctx context.Context) ([]LeaseInfo, error) {
	const name = "Leases"
	if err := db.awaitOwnCluster(ctx, name, &kv.ReadOptions{}); err != nil {
		return nil, err
	}
	ids, err := db.leaseIDs(ctx, name)
	if err != nil {
		return nil, err
	}
	var out []LeaseInfo
	for len(ids) > 0 {
		n := min(len(ids), lease.MaxIDs)
		states, err := db.lookAtLeases(ctx, name, ids[:n])
		if err != nil {
			return nil, err
		}
		for i, s := range states {
			if s.TTL > 0 { // otherwise, the lease has ended since its ID was read
				out = append(out, LeaseInfo{ID: ids[i], TTL: s.TTL, Remaining: s.Remaining})
			}
		}
		ids = ids[n:]
	}
	return out, nil
}

// leaseIDs returns the sorted IDs of all leases that exist throughout the call.
func (db *DB) leaseIDs(ctx context.Context, name string) ([]LeaseID, error) {
	state := hidden.Of(db.state)
	ids := state.IDs() // first, because a lease may move from memory to the disk
	if state.OnDisk.Load() == 0 {
		return ids, nil
	}
	for from := LeaseID(1); from > 0; {
		page, err := fromState(ctx, db, name, func() ([]leasetable.Lease, error) { return state.Rows.Page(from, lease.MaxIDs) }, nil)
		if err != nil {
			return nil, err
		}
		for _, l := range page {
			ids = append(ids, l.ID)
		}
		if len(page) < lease.MaxIDs {
			break
		}
		from = page[len(page)-1].ID + 1
	}
	slices.Sort(ids)
	return slices.Compact(ids), nil
}

// lookAtLeases sends one request to the leader. RequestTimeout applies to each, because the leases have no limit.
func (db *DB) lookAtLeases(ctx context.Context, name string, ids []LeaseID) ([]lease.State, error) {
	ctx, cancel := db.calls.Deadline(ctx)
	defer cancel()
	states, err := db.leases.Ask(ctx, false, ids)
	if err != nil {
		return nil, db.calls.Failed(ctx, name, OutcomeNotDone, err)
	}
	return states, nil
}

// leaseState asks the leader about a lease. Concurrent calls share a request.
func (db *DB) leaseState(ctx context.Context, name string, id LeaseID, keepAlive bool) (lease.State, error) {
	err := id.Validate()
	if err == nil {
		err = db.calls.Check(ctx)
	}
	if err == nil && keepAlive { // a holder of a lock must not go on beside that of another cluster
		err = db.group.CheckRivals(ctx)
	}
	if err != nil {
		return lease.State{}, db.calls.Wrap(name, OutcomeNotDone, err)
	}
	limit := db.calls.Limit(ctx)
	s, over, err := db.leases.Calls(id, keepAlive).Do(ctx, limit, id)
	if over {
		err = db.node.Ended(ctx, limit)
	}
	if errors.Is(err, ErrOverloaded) {
		db.counts.overloaded.Add(1)
	}
	switch {
	case err == nil && s.TTL == 0:
		return s, db.calls.Wrap(name, OutcomeNotDone, fmt.Errorf("%w: %d", ErrLeaseNotFound, id))
	case err == nil:
		return s, nil
	case keepAlive && !errors.Is(err, ErrOverloaded):
		return s, db.calls.Failed(ctx, name, OutcomeUnknown, err)
	}
	return s, db.calls.Failed(ctx, name, OutcomeNotDone, err)
}
