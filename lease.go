package replkv

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/replkv/replkv/internal/base/hidden"
	"github.com/replkv/replkv/internal/base/leasemove"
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
	recreate, recreates := leasemove.RecreateIn(opts)
	if err == nil {
		err = cmp.Or(id.Validate(), recreate.Validate(ttl))
	}
	if err != nil {
		return 0, db.calls.Wrap("Grant", OutcomeNotDone, err)
	}
	op := write.Grant(id, ttl)
	if recreates {
		op = write.Recreate(id, ttl, recreate.Remaining)
	}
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
	return verbs.KeepAlive(ctx, db.serving, db.cfg.RequestTimeout, func(ctx context.Context) (time.Duration, error) {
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
	local, _ := db.leaseInMemory(id) // a leader that does not know format 5 does not report the kind
	leasemove.ReportKind(opts, leasemove.KindOf(s.Own || local.Own))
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

// leaseInMemory finds a lease from Grant in this member's state, and below format 5 any lease.
func (db *DB) leaseInMemory(id LeaseID) (leasetable.Lease, bool) {
	table := &hidden.Of(db.state).Table
	table.Lock()
	defer table.Unlock()
	return table.Get(id)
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
