package replkv

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"syscall"
	"time"

	"github.com/replkv/replkv/internal/base/hidden"
	"github.com/replkv/replkv/internal/base/readat"
	"github.com/replkv/replkv/internal/base/remote"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/internal/member/write"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/disk"
)

func checkReadOptions(o *kv.ReadOptions) error {
	switch {
	case o.Revision < 0 || o.AtLeast < 0 || o.MaxStaleness < 0:
		return fmt.Errorf("%w: revisions and staleness must not be negative", ErrInvalidArgument)
	case o.MaxStaleness > 0 && o.Local:
		return fmt.Errorf("%w: MaxStaleness cannot be combined with Local", ErrInvalidArgument)
	}
	return nil
}

func checkScan(r Range, limit int) error {
	err := r.Validate()
	if err == nil && limit < 0 {
		err = fmt.Errorf("%w: limit %d is negative", ErrInvalidArgument, limit)
	}
	return err
}

// barrier waits until this member has the state required by the options.
func (db *DB) barrier(ctx context.Context, o *kv.ReadOptions) error {
	if err := checkReadOptions(o); err != nil {
		return err
	}
	if why := db.dir.Denies(condition.Grade.MayApply); why != nil {
		if db.dir.Denies(condition.Grade.MayRead) == nil { // nothing can be written, so the state is up to date
			if o.AtLeast > db.state.State().Revision {
				return why
			}
			return nil
		}
		if err := db.awaitUsable(ctx); err != nil {
			return err
		}
	}
	if o.AtLeast > 0 {
		if err := db.node.WaitRevision(ctx, db.calls.Limit(ctx), uint64(o.AtLeast)); err != nil {
			return err
		}
	}
	switch {
	case acceptsAnyAge(o):
		return nil
	case o.MaxStaleness == 0 && db.node.UpToDate(), o.MaxStaleness > 0 && db.node.Fresh(o.MaxStaleness):
		return nil
	}
	return db.node.Barrier(ctx, db.calls.Limit(ctx))
}

// acceptsAnyAge reports whether a read may use this member's state, however far that is behind the cluster.
func acceptsAnyAge(o *kv.ReadOptions) bool {
	return o.Local || (o.AtLeast > 0 && o.MaxStaleness == 0)
}

// await checks that the store is open, and then waits like barrier. Errors use op as the name of
// the call.
func (db *DB) await(ctx context.Context, op string, o *kv.ReadOptions) error {
	if !acceptsAnyAge(o) || (!o.Local && db.cfg.Addr == "") { // in a cluster, AtLeast needs no quorum
		if err := db.awaitServing(ctx); err != nil && db.serving.Err() == nil {
			return db.calls.Failed(ctx, op, OutcomeNotDone, err)
		}
	}
	return db.awaitOwnCluster(ctx, op, o)
}

// awaitOwnCluster is like await, but also works while another cluster serves under the same Peers. It is for the calls
// that save this cluster's data.
func (db *DB) awaitOwnCluster(ctx context.Context, op string, o *kv.ReadOptions) error {
	err := db.calls.Check(ctx)
	if err == nil {
		err = db.barrier(ctx, o)
	}
	if err != nil {
		return db.calls.Failed(ctx, op, OutcomeNotDone, err)
	}
	return nil
}

func readOptions[O interface{ ApplyGet(*kv.ReadOptions) }](opts []O) kv.ReadOptions {
	if len(opts) == 0 {
		return kv.ReadOptions{} // avoids an allocation
	}
	var o kv.ReadOptions
	for _, opt := range opts {
		opt.ApplyGet(&o)
	}
	return o
}

// Get returns the item stored under key: its value, revisions and lease. The value belongs to the caller. Get sees every
// write that has returned, on any member. The options [Local], [AtLeast] and [MaxStaleness] trade that for speed, and
// [AtRevision] reads the past.
//
// It returns ErrNotFound if the key does not exist, ErrInvalidArgument if the key is empty, and ErrCompacted or
// ErrFutureRevision for a revision outside the history. Without a quorum, it waits until ctx is done, or for
// Config.RequestTimeout if ctx has no deadline.
func (db *DB) Get(ctx context.Context, key string, opts ...GetOption) (Item, error) {
	o := readOptions(opts)
	if err := write.CheckKey(key); err != nil {
		return Item{}, db.calls.Wrap("Get", OutcomeNotDone, err)
	}
	if err := db.await(ctx, "Get", &o); err != nil {
		return Item{}, err
	}
	db.counts.reads.Add(1)
	if o.Revision > 0 {
		if loop := readat.LoopOf(ctx); loop != nil {
			loop.Accept(key)
			return db.getInLoop(ctx, loop, key, o.Revision)
		}
	}
	return db.getLocal(ctx, key, o.Revision)
}

// readError returns the error for a failed read of the local state. Once the store has stopped, it
// returns ErrClosed, unless err is about the data itself, such as ErrNotFound.
func (db *DB) readError(op string, err error) error {
	if db.serving.Err() != nil && !errors.Is(err, ErrNotFound) && !errors.Is(err, ErrCompacted) && !errors.Is(err, ErrFutureRevision) && !errors.Is(err, ErrInvalidArgument) {
		err = db.stopped()
	}
	return db.calls.Wrap(op, OutcomeNotDone, db.needsRepair(err))
}

// diskFailed stops the store if err means that its disk has failed. Later reads would also fail, and
// the other members have the data. The state itself reports damage.
func (db *DB) diskFailed(err error) {
	_, fromDisk := errors.AsType[syscall.Errno](err)
	if fromDisk && !disk.NoResources(err) && db.ctx.Err() == nil {
		db.fatal(fmt.Errorf("read the state: %w", err))
	}
}

// Revision returns the revision that a read with the same options would see. Without options, that is the current
// revision, which includes every write that has returned. With [AtRevision], it returns ErrCompacted or
// ErrFutureRevision unless that revision can be read.
func (db *DB) Revision(ctx context.Context, opts ...ReadOption) (Revision, error) {
	o := readOptions(opts)
	if err := db.await(ctx, "Revision", &o); err != nil {
		return 0, err
	}
	st := db.state.State()
	if o.Revision == 0 {
		return st.Revision, nil
	}
	if err := st.Check(o.Revision); err != nil {
		return 0, db.readError("Revision", err)
	}
	return o.Revision, nil
}

// Count returns the number of keys in r, at one revision. It visits each of them, so its time grows with the result. It
// has the options of [DB.Get], and the errors of [DB.Scan].
func (db *DB) Count(ctx context.Context, r Range, opts ...ReadOption) (n int64, err error) {
	scan := []ScanOption{KeysOnly()}
	for _, opt := range opts {
		scan = append(scan, opt)
	}
	for _, err := range db.Scan(ctx, r, scan...) {
		if err != nil {
			if e, ok := errors.AsType[*Error](err); ok {
				e.Op = "Count"
			}
			return 0, err
		}
		n++
	}
	return n, nil
}

const (
	firstPageItems = 16
	scanPageItems  = 1000
	scanPageBytes  = 64 << 10
)

// Scan yields the items in r in key order, all read at the same revision. Each loop over the result is a new scan. It
// holds no lock while the loop body runs, so the body may write to the store. Its options are [Limit], [Reverse],
// [KeysOnly], [ReadAt], and those of [DB.Get].
//
// The items belong to the caller. Small neighbours may share an allocation of up to 1 KiB, so copy the key and the value
// if you keep only a few of many items for long.
//
// An error is yielded in the last pair. It is ErrInvalidArgument if r ends before it begins, and ErrCompacted if the
// history of the revision is removed before the scan has ended. An empty range is no error.
func (db *DB) Scan(ctx context.Context, r Range, opts ...ScanOption) iter.Seq2[Item, error] {
	var o kv.ScanOptions
	for _, opt := range opts {
		opt.ApplyScan(&o)
	}
	return func(yield func(Item, error) bool) {
		err := checkScan(r, o.Limit)
		if err != nil {
			err = db.calls.Wrap("Scan", OutcomeNotDone, err)
		} else {
			err = db.await(ctx, "Scan", &o.ReadOptions)
		}
		if err != nil {
			yield(Item{}, err)
			return
		}
		rev := o.Revision
		pages(r, o, yield, func(r Range, p *store.Page) (items []Item, more bool, err error) {
			if err := db.calls.Check(ctx); err != nil {
				return nil, false, db.calls.Wrap("Scan", OutcomeNotDone, err)
			}
			p.Revision = rev
			db.counts.reads.Add(1)
			// The first page sets rev, and all later pages are read at that revision.
			read, err := db.scanLocal(ctx, r, *p)
			if err != nil {
				return nil, false, err
			}
			if rev = read.rev; o.ReadAt != nil {
				*o.ReadAt = rev
			}
			return read.items, read.more, nil
		})
	}
}

// pages yields the items that read returns, page by page.
func pages(r Range, o kv.ScanOptions, yield func(Item, error) bool, read func(Range, *store.Page) (items []Item, more bool, err error)) {
	p := store.Page{Reverse: o.Reverse, KeysOnly: o.KeysOnly, MaxBytes: scanPageBytes}
	for left := o.Limit; ; {
		// Without a limit, the loop may be left at any item. So the cost follows the items that it has taken.
		if p.Limit = min(max(firstPageItems, firstPageItems*p.Limit), scanPageItems); o.Limit > 0 {
			p.Limit = min(scanPageItems, left)
		}
		items, more, err := read(r, &p)
		if err != nil {
			yield(Item{}, err)
			return
		}
		for _, item := range items {
			if !yield(item, nil) {
				return
			}
		}
		left -= len(items)
		if !more || o.Limit > 0 && left == 0 {
			return
		}
		if last := items[len(items)-1].Key; o.Reverse {
			r = r.Before(last)
		} else {
			r = r.After(last)
		}
	}
}

// The rest of this file contains the reads of the local state. They may wait for the disk, or for a write stall,
// so they run on other goroutines unless the answer is in memory. Their errors are ready for the caller, with op as the
// name of the call.

// fromDisk returns the results of read, unless the call ends first. read may then keep running, so it
// must not use the caller's memory. See wait.Offload for discard.
func fromDisk[T any](ctx context.Context, db *DB, op string, read func() (T, error), discard func(T)) (T, error) {
	limit := db.serving
	if op != "Scan" { // RequestTimeout does not apply to the pages of a scan
		limit = db.calls.Limit(ctx)
	}
	value, err := wait.Offload(ctx, limit, db.readers, func() (T, error) {
		value, err := read()
		if err != nil {
			db.diskFailed(err)
		}
		return value, err
	}, discard)
	if err != nil {
		var none T
		return none, db.readError(op, err)
	}
	return value, nil
}

// fromState is like fromDisk, for a read that can be repeated. If it meets damage, it waits for the repair.
func fromState[T any](ctx context.Context, db *DB, op string, read func() (T, error), discard func(T)) (T, error) {
	return despiteDamage(ctx, db, func() (T, error) { return fromDisk(ctx, db, op, read, discard) })
}

// longFromState is like fromState, for a read that may need a slot. See wait.OffloadLong for proceed.
func longFromState[T any](ctx context.Context, db *DB, op string, slots wait.Slots, read func(proceed func() error) (T, error)) (T, error) {
	return despiteDamage(ctx, db, func() (none T, _ error) {
		value, err := wait.OffloadLong(ctx, db.calls.Limit(ctx), db.readers, slots, func(proceed func() error) (T, error) {
			value, err := read(proceed)
			db.diskFailed(err)
			return value, err
		})
		if err != nil {
			return none, db.readError(op, err)
		}
		return value, nil
	})
}

// despiteDamage repeats a read that has met damage, after the repair.
func despiteDamage[T any](ctx context.Context, db *DB, read func() (T, error)) (T, error) {
	for {
		g := db.fsm.generation.Load()
		value, err := read()
		if !errors.Is(err, ErrCorrupt) || !db.awaitRepair(ctx, g) {
			return value, err
		}
	}
}

// getLocal returns the item stored under key at revision rev, or at the newest revision if rev is 0.
func (db *DB) getLocal(ctx context.Context, key string, rev Revision) (Item, error) {
	if item, answered, err := db.getCached(key, rev); answered {
		return item, err
	}
	return fromState(ctx, db, "Get", func() (Item, error) { return db.state.Get(key, rev) }, nil)
}

// getCached is like getLocal. answered is false if the read needs the disk.
func (db *DB) getCached(key string, rev Revision) (item Item, answered bool, err error) {
	item, answered, err = hidden.Of(db.state).Cached.Get(key, rev)
	if err != nil && !errors.Is(err, ErrCorrupt) {
		return Item{}, true, db.readError("Get", err)
	}
	return item, answered && err == nil, nil
}

// page is a part of a scan.
type page struct {
	items []Item
	rev   Revision
	more  bool
}

func (db *DB) scanLocal(ctx context.Context, r Range, p store.Page) (page, error) {
	if found, ok := hidden.Of(db.state).Cached.Scan(r, p); ok {
		return page{found.Items, found.Revision, found.More}, nil
	}
	return fromState(ctx, db, "Scan", func() (out page, err error) {
		out.items, out.rev, out.more, err = db.state.Scan(r, p)
		return out, err
	}, nil)
}

func (db *DB) txnLocal(ctx context.Context, t *Txn) (TxnResult, error) {
	t = cloneTxn(t)
	return longFromState(ctx, db, "Txn", db.longReads, func(proceed func() error) (TxnResult, error) {
		return hidden.Of(db.state).ReadTxn(t, proceed)
	})
}

// cloneTxn returns a copy of a read-only transaction that shares no memory with it.
func cloneTxn(t *Txn) *Txn {
	c := *t
	c.If, c.Then, c.Else = slices.Clone(t.If), slices.Clone(t.Then), slices.Clone(t.Else)
	for i := range c.If {
		c.If[i].Value = bytes.Clone(c.If[i].Value)
	}
	for _, branch := range [][]Op{c.Then, c.Else} {
		for i := range branch {
			if op := &branch[i]; op.Kind == kv.OpTxn {
				op.Txn = cloneTxn(op.Txn)
			}
		}
	}
	return &c
}

// maxLeaseLists limits how many leases have their keys listed at a time, because each list can take 16 MiB.
const maxLeaseLists = 8

// leaseKeysLocal returns the keys of a lease, or ErrLeaseNotFound.
func (db *DB) leaseKeysLocal(ctx context.Context, op string, id LeaseID) ([]string, error) {
	return longFromState(ctx, db, op, db.leaseLists, func(proceed func() error) ([]string, error) {
		if err := proceed(); err != nil {
			return nil, err
		}
		keys, there, err := db.state.LeaseKeys(id)
		if err == nil && !there {
			err = ErrLeaseNotFound
		}
		return keys, err
	})
}

// unserved is the error for a read that needs a repair of this member. It matches ErrNoLeader, so that clients
// try another member.
type unserved struct{ damage error }

func (e unserved) Error() string {
	return "this member cannot serve the call until it has been repaired: " + e.damage.Error()
}
func (e unserved) Unwrap() error        { return e.damage }
func (e unserved) Is(target error) bool { return target == ErrNoLeader }

// needsRepair returns err as an unserved if it is damage that another member can repair.
func (db *DB) needsRepair(err error) error {
	if _, already := errors.AsType[unserved](err); already || !errors.Is(err, ErrCorrupt) || db.serving.Err() != nil || !db.dir.HasPeers() {
		return err
	}
	return unserved{err}
}

// awaitRepair reports whether the state of a generation has been replaced before the call has
// ended. A remote client waits only briefly, because it can ask another member.
func (db *DB) awaitRepair(ctx context.Context, g *generation) bool {
	if !db.dir.HasPeers() {
		return false
	}
	var brief <-chan time.Time
	if remote.Is(ctx) {
		brief = time.After(timeouts.AwaitRepair.Of(db.cfg.ElectionTimeout))
	}
	select {
	case <-g.ended:
		return true
	case <-brief:
	case <-ctx.Done():
	case <-db.calls.Limit(ctx).Done():
	}
	return false
}

// awaitUsable waits while the member may not serve reads.
func (db *DB) awaitUsable(ctx context.Context) error {
	for {
		g := db.generation.Load()
		if err := db.dir.Denies(condition.Grade.MayRead); err == nil || !db.awaitRepair(ctx, g) {
			return db.needsRepair(err)
		}
	}
}
