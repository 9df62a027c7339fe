// Package read waits until the member has the state that a read requires, and then reads it. A read
// that misses the caches runs on another goroutine, so that the call keeps its deadline even if the
// disk hangs. Errors are ready for the caller, with op as the name of the call.
package read

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/call"
	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/internal/member/consensus"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
)

// Config configures a Reader.
type Config struct {
	ElectionTimeout time.Duration
	RemoteReads     int // how many reads of remote clients may hold a hint.Slot while values are large

	Calls   *call.Calls
	Dir     *datadir.Dir
	Node    *consensus.Node
	Members Members
	Workers *wait.Pool // runs reads that may wait for the disk

	// Serving is done once the member refuses calls, and Stopped returns their error.
	Serving context.Context
	Stopped func() error
	// Failed is told of each error of a read from the disk.
	Failed func(error)
	// Replaced returns a channel that is closed when the present state has been replaced.
	Replaced func() <-chan struct{}
}

// Members knows whether this member leads too few voters to confirm a read. *membership.Manager
// implements it.
type Members interface {
	MayBeReplaced() bool
	CheckMajority() error
	AwaitMajority(ctx, limit context.Context) error
}

// Reader is shared by the reads on one member.
type Reader struct {
	cfg   Config
	state *store.Store

	LeaseLists wait.Slots // see maxLeaseLists
	LongReads  wait.Slots // for read-only transactions; see store/longread.go

	remoteSlots *remoteSlots
}

// New returns the Reader of a member.
func New(cfg Config) *Reader {
	return &Reader{
		cfg:        cfg,
		state:      cfg.Dir.State,
		LeaseLists: make(wait.Slots, maxLeaseLists),
		LongReads:  wait.ProcessorSlots(),

		remoteSlots: newRemoteSlots(cfg.RemoteReads),
	}
}

// Await checks that the store is open, and waits for the state that the options require. It also
// works while another cluster serves under the same Peers.
func (r *Reader) Await(ctx context.Context, op string, o *kv.ReadOptions) error {
	err := r.cfg.Calls.Check(ctx)
	if err == nil {
		err = r.barrier(ctx, o)
	}
	if err != nil {
		return r.cfg.Calls.Failed(ctx, op, kv.OutcomeNotDone, err)
	}
	return nil
}

// barrier waits until this member has the state required by the options.
func (r *Reader) barrier(ctx context.Context, o *kv.ReadOptions) error {
	if err := CheckOptions(o); err != nil {
		return err
	}
	if why := r.cfg.Dir.Require(condition.Grade.MayApply); why != nil {
		if r.cfg.Dir.Require(condition.Grade.MayRead) == nil { // nothing can be written, so the state is up to date
			if o.AtLeast > r.state.State().Revision {
				return why
			}
			return nil
		}
		if err := r.awaitUsable(ctx); err != nil {
			return err
		}
	}
	if o.AtLeast > 0 {
		if err := r.cfg.Node.WaitRevision(ctx, r.cfg.Calls.Limit(ctx), uint64(o.AtLeast)); err != nil {
			return err
		}
	}
	switch {
	case AcceptsAnyAge(o):
		return nil
	case r.cfg.Members.MayBeReplaced(): // what such voters have confirmed proves nothing
	case o.MaxStaleness == 0 && r.cfg.Node.UpToDate(), o.MaxStaleness > 0 && r.cfg.Node.Fresh(o.MaxStaleness):
		return nil
	}
	for limit := r.cfg.Calls.Limit(ctx); ; {
		if err := r.cfg.Node.Barrier(ctx, limit); err != nil || r.cfg.Members.CheckMajority() == nil {
			return err
		}
		if err := r.cfg.Members.AwaitMajority(ctx, limit); err != nil {
			return err
		}
	}
}

// CheckOptions returns an ErrInvalidArgument for options that no read accepts.
func CheckOptions(o *kv.ReadOptions) error {
	switch {
	case o.Revision < 0 || o.AtLeast < 0 || o.MaxStaleness < 0:
		return fmt.Errorf("%w: revisions and staleness must not be negative", kv.ErrInvalidArgument)
	case o.MaxStaleness > 0 && o.Local:
		return fmt.Errorf("%w: MaxStaleness cannot be combined with Local", kv.ErrInvalidArgument)
	}
	return nil
}

// AcceptsAnyAge reports whether a read may use this member's state, however far that is behind the cluster.
func AcceptsAnyAge(o *kv.ReadOptions) bool {
	return o.Local || (o.AtLeast > 0 && o.MaxStaleness == 0)
}

// Error returns the error for a failed read of the local state. Once the store has stopped, it
// returns ErrClosed, unless err is about the data itself, such as ErrNotFound.
func (r *Reader) Error(op string, err error) error {
	if r.cfg.Serving.Err() != nil && !errors.Is(err, kv.ErrNotFound) && !errors.Is(err, kv.ErrCompacted) && !errors.Is(err, kv.ErrFutureRevision) && !errors.Is(err, kv.ErrInvalidArgument) {
		err = r.cfg.Stopped()
	}
	return r.cfg.Calls.Wrap(op, kv.OutcomeNotDone, r.NeedsRepair(err))
}

// View opens a view of revision rev, or of the newest one if rev is 0. That needs no disk, but may have to wait for a repair.
func (r *Reader) View(ctx context.Context, op string, rev kv.Revision) (*store.View, error) {
	if view, err := r.state.View(rev); err == nil {
		return view, nil
	}
	return FromState(ctx, r, op, func() (*store.View, error) { return r.state.View(rev) }, func(v *store.View) { v.Close() })
}

// Txn runs a read-only transaction.
func (r *Reader) Txn(ctx context.Context, t *kv.Txn) (kv.TxnResult, error) {
	t = cloneTxn(t)
	if getsFewKeys(t) { // a client's Update begins like this, in place of a Get
		return valuesFromState(ctx, r, "Txn", largestInTxn, func() (kv.TxnResult, error) {
			return r.state.ReadTxnWith(t, func() error { return nil })
		})
	}
	return longFromState(ctx, r, "Txn", r.LongReads, func(proceed func() error) (kv.TxnResult, error) {
		return r.state.ReadTxnWith(t, proceed)
	})
}

// fewKeys is how many keys a transaction may get while it holds a hint.Slot, for which Gets wait.
const fewKeys = 64

// getsFewKeys reports whether a read-only transaction does nothing but get a few single keys.
func getsFewKeys(t *kv.Txn) bool {
	return len(t.If) == 0 && len(t.Then) <= fewKeys && !slices.ContainsFunc(t.Then, func(op kv.Op) bool {
		_, single := op.Range.Single()
		return op.Kind != kv.OpGet || !single
	})
}

// cloneTxn returns a copy of a read-only transaction that shares no memory with it.
func cloneTxn(t *kv.Txn) *kv.Txn {
	c := *t
	c.If, c.Then, c.Else = slices.Clone(t.If), slices.Clone(t.Then), slices.Clone(t.Else)
	for i := range c.If {
		c.If[i].Value = bytes.Clone(c.If[i].Value)
	}
	for _, branch := range [][]kv.Op{c.Then, c.Else} {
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

// LeaseKeys returns the keys of a lease, or ErrLeaseNotFound.
func (r *Reader) LeaseKeys(ctx context.Context, op string, id kv.LeaseID) ([]string, error) {
	return longFromState(ctx, r, op, r.LeaseLists, func(proceed func() error) ([]string, error) {
		if err := proceed(); err != nil {
			return nil, err
		}
		keys, there, err := r.state.LeaseKeys(id)
		if err == nil && !there {
			err = kv.ErrLeaseNotFound
		}
		return keys, err
	})
}
