package replkv

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"time"

	"github.com/replkv/replkv/internal/base/hint"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/kvimpl"
	"github.com/replkv/replkv/internal/member/call"
	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/internal/member/lease"
	"github.com/replkv/replkv/internal/member/read"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/internal/member/write"
	"github.com/replkv/replkv/internal/upkeep/health"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/leasetable"
)

var _ kv.Lessor = (*DB)(nil)

// Grant creates a lease that expires after ttl unless it is kept alive. See kv.Lessor.
func (db *DB) Grant(ctx context.Context, ttl time.Duration, opts ...GrantOption) (LeaseID, error) {
	o, err := kvimpl.GrantOptions(ttl, opts)
	if err != nil {
		return 0, db.calls.Wrap("Grant", OutcomeNotDone, err)
	}
	op := write.Grant(o.ID, ttl)
	if o.Recreate {
		op = write.Recreate(o.ID, ttl, o.Remaining)
	}
	if _, err := db.writer.Do(ctx, "Grant", &op); err != nil {
		return 0, err
	}
	return o.ID, nil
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
	return kvimpl.KeepAlive(ctx, db.serving, db.cfg.RequestTimeout, func(ctx context.Context) (time.Duration, error) {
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
	info := LeaseInfo{
		ID:        id,
		TTL:       s.TTL,
		Remaining: s.Remaining,
		Kind:      leasetable.KindOf(s.Own),
	}
	if !o.Keys {
		return info, nil
	}
	if err := db.await(ctx, name, &kv.ReadOptions{}); err != nil {
		return LeaseInfo{}, err
	}
	if info.Keys, err = db.reads.LeaseKeys(ctx, name, id); err != nil { // it may have expired after leaseState returned
		return LeaseInfo{}, err
	}
	return info, nil
}

// leaseState asks the leader about a lease. Concurrent calls share a request.
func (db *DB) leaseState(ctx context.Context, name string, id LeaseID, keepAlive bool) (lease.State, error) {
	err := id.Validate()
	if err == nil {
		err = db.calls.Check(ctx)
	}
	limit := db.calls.Limit(ctx)
	if err == nil {
		err = db.members.AwaitMajority(ctx, limit)
	}
	if err == nil && keepAlive { // a holder of a lock must not go on beside that of another cluster
		err = db.members.CheckRivals(ctx)
	}
	if err != nil {
		return lease.State{}, db.calls.Wrap(name, OutcomeNotDone, err)
	}
	s, over, err := db.leases.Calls(id, keepAlive).Do(ctx, limit, id)
	if over {
		err = db.node.Ended(ctx, limit)
	} else if err == nil {
		err = db.members.CheckMajority()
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

// Leases returns all leases, sorted by ID. See kv.Lessor.
func (db *DB) Leases(ctx context.Context) ([]LeaseInfo, error) {
	return joinLeasePages(serviceBackend{db}.LeasePages(ctx))
}

func joinLeasePages(pages iter.Seq2[[]LeaseInfo, error]) ([]LeaseInfo, error) {
	var all []LeaseInfo
	for page, err := range pages {
		if err != nil {
			return nil, err
		}
		all = append(all, page...)
	}
	return all, nil
}

// LeasePages implements service.Backend. RequestTimeout applies to each page.
func (b serviceBackend) LeasePages(ctx context.Context) iter.Seq2[[]LeaseInfo, error] {
	const name = "Leases"
	return func(yield func([]LeaseInfo, error) bool) {
		if err := b.reads.Await(ctx, name, &kv.ReadOptions{}); err != nil {
			yield(nil, err)
			return
		}
		var last LeaseID // after a repair, the list goes on behind it
		_, err := read.DespiteDamage(ctx, b.reads, func() (none struct{}, _ error) {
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
	leases, err := read.FromDisk(ctx, db.reads, name, db.state.LeaseRows().Freeze, leasetable.Frozen.Close)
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
			rows, err := read.FromDisk(ctx, db.reads, name, func() ([]leasetable.Lease, error) { return leases.Page(last+1, lease.MaxIDs) }, nil)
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
func (db *DB) liveLeases(ctx context.Context, name string, rows []leasetable.Lease) ([]LeaseInfo, error) {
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
	live := make([]LeaseInfo, 0, len(rows))
	for i, s := range states {
		if s.TTL > 0 {
			live = append(live, LeaseInfo{
				ID:        ids[i],
				TTL:       s.TTL,
				Remaining: s.Remaining,
				Kind:      leasetable.KindOf(rows[i].Own),
			})
		}
	}
	return live, nil
}

// The rest of this file makes calls wait until a new leader has deleted the keys whose TTL had
// ended when its term began. Reads do that in await. Writes do it before each attempt to commit,
// when they are already admitted, so that MaxInFlightBytes limits them and Shutdown waits for them.

// commitOwn commits a batch of this member's session.
func (db *DB) commitOwn(ctx context.Context, raw []byte) (res *command.BatchResult, maybe bool, err error) {
	res, maybe, err = db.node.CommitDraft(ctx, command.Draft{Head: raw}, db.awaitOverdue)
	return res, maybe, db.whileClearing(err)
}

// commitRemote commits a client's batch. Its first wait ends in time to tell the client the cause.
func (db *DB) commitRemote(ctx context.Context, batch command.Draft) (res *command.BatchResult, maybe bool, err error) {
	if db.writesWait() {
		if err := db.awaitExpiry(ctx); err != nil {
			return nil, false, err
		}
	}
	return db.node.CommitDraft(ctx, batch, db.awaitOverdue)
}

func (db *DB) writesWait() bool { return db.leases.MayWriteOverdue() && db.mayAwaitExpiry() }

func (db *DB) awaitOverdue(ctx context.Context) error {
	if !db.writesWait() {
		return nil
	}
	return db.leases.AwaitOverdue(ctx)
}

// writeEnded returns why a write has left this member's session early.
func (db *DB) writeEnded(ctx, limit context.Context) error {
	return db.whileClearing(db.node.Ended(ctx, limit))
}

// whileClearing adds the wait for overdue keys to the error of a call, if that wait still lasts.
func (db *DB) whileClearing(err error) error {
	if err != nil && db.ctx.Err() == nil && db.leases.MayWriteOverdue() && db.clearing() > 0 {
		return &call.Waited{While: health.Clearing, Err: err}
	}
	return err
}

// awaitExpiry waits until the leader has deleted the keys whose time had ended when its term began.
func (db *DB) awaitExpiry(ctx context.Context) error {
	ctx, cancel := db.calls.Deadline(ctx)
	defer cancel()
	ctx, stop := db.answerInTime(ctx)
	defer stop()
	err := db.leases.AwaitOverdue(ctx)
	if err == nil {
		return nil
	}
	return db.whileClearing(cmp.Or(db.node.Ended(ctx, db.ctx), err))
}

// answerInTime ends a remote call's wait for expired keys just before its deadline. The client
// gives up at that deadline by itself, and would not learn the cause.
func (db *DB) answerInTime(ctx context.Context) (_ context.Context, stop func()) {
	if !hint.IsRemote(ctx) {
		return ctx, func() {}
	}
	deadline, _ := ctx.Deadline()
	left := time.Until(deadline)
	left -= min(left/10, timeouts.AnswerEarly.Of(db.cfg.ElectionTimeout))
	ctx, cancel := context.WithCancelCause(ctx)
	early := time.AfterFunc(left, func() {
		if db.clearing() > 0 {
			cancel(context.DeadlineExceeded)
		}
	})
	return ctx, func() {
		early.Stop()
		cancel(nil)
	}
}

// mayAwaitExpiry is false while keys cannot expire: in a damaged store, and below format 5.
func (db *DB) mayAwaitExpiry() bool {
	return db.dir.Require(condition.Grade.MayApply) == nil && db.cfg.servedFormat() >= command.Format5
}

// clearing returns for how long awaitExpiry has had to wait under this leader, as far as this member knows.
func (db *DB) clearing() time.Duration {
	if !db.mayAwaitExpiry() {
		return 0
	}
	if _, _, self := db.node.Leader(); self {
		return db.leases.Clearing()
	}
	report := db.node.LeaderReport()
	if report.Err != nil {
		return 0
	}
	return time.Duration(report.ProbeReply.ClearingMs) * time.Millisecond
}
