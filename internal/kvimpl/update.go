package kvimpl

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"iter"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/replkv/replkv/internal/base/busy"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
)

// This file runs the functions passed to View and Update on a snapshot, without locks. When an Update commits, the
// state machine checks whether anything that the function read has changed. If so, the function runs again. See Kung and
// Robinson, On Optimistic Methods for Concurrency Control, 1981 (backward validation).

// Store is the store that View and Update operate on.
type Store struct {
	// Begin opens a snapshot that includes everything committed before the call. If after is not 0,
	// any snapshot at or above that revision will do. The caller must call end.
	Begin func(ctx context.Context, after kv.Revision) (s kv.Snapshot, end func(), err error)
	// Txn commits an Update. View does not need it.
	Txn func(ctx context.Context, t kv.Txn) (kv.TxnResult, error)
	// Line lets an Update wait for those of other clients. Only a client has it.
	Line Line
	// Owner is the DB or the client that the call was made on.
	Owner kv.KV
}

// Deferred is a snapshot that chooses its revision only when that is first needed, and may fail to.
// Its Revision then returns 0, and all its reads fail. Only an Update may get one, because it can
// discard the run of its function.
type Deferred interface {
	// Err returns why the snapshot has failed to choose a revision, or nil.
	Err() error
}

// Turns makes conflicting Updates run one at a time if they begin by reading the same key. Without
// it, they would keep invalidating each other: with 64 callers and one key, we measured 20 runs per
// commit, and some callers waited for seconds. Updates that never conflict do not wait for a turn.
// The zero value is ready to use.
type Turns struct {
	// Leads reports whether this process is the leader. It may be nil.
	Leads func() bool
	// Busy lengthens the waits for other Updates. It may be nil.
	Busy *busy.Meter
	// WriteTime returns how long a write of a member spends in the network. "" stands for this one. It may be nil.
	WriteTime func(member string) time.Duration

	of [256]turn
}

type turn struct {
	mu       sync.Mutex
	holder   *place    // nil if the turn is free
	queue    []*place  // waiting callers; empty unless there is a holder
	moved    time.Time // when the holder got the turn
	finished time.Time // when an Update that had got the turn last returned

	won    bool            // whether the latest commit came from this member
	beaten map[string]bool // members that lost to this member, and have not committed since
	lost   []string        // members that have been given time since the latest commit
	owed   chan struct{}   // closed when all of them have committed; nil if there are none
	until  time.Time       // when to stop waiting
	streak int             // commits of this member while it has owed the others one

	streakEnds time.Time // when the leader stops committing while it owes the others
	ownWon     time.Time // the latest commit that came from this member
	clientWon  bool      // whether the latest commit came from a remote client
	memberWon  time.Time // the latest commit that came from a member, and not from a remote client
}

func (t *Turns) at(key string) *turn {
	h := fnv.New32a()
	h.Write([]byte(key))
	return &t.of[h.Sum32()%uint32(len(t.of))]
}

// Update runs fn and commits its writes. If anything that fn read was changed before the commit,
// Update calls conflict and tries again, unless fn returns an error or ctx is done. It returns the
// revision of the commit, or the snapshot's revision if there were no writes.
func Update(ctx context.Context, s Store, turns *Turns, limits kv.TxLimits, fn func(*kv.Tx) error, conflict func()) (kv.Revision, error) {
	after := kv.Revision(0)
	var before digest
	var mine *place
	var loser *loser
	var held holders
	var committed kv.Snapshot // of the run that is known to have committed
	defer func() {            // also runs if fn panics
		mine.leave()
		held.release(committed)
	}()
	for run := 0; ; run++ {
		txn, noted, rev, err := attempt(ctx, s, limits, after, reruns(run), loser, &held, fn)
		for err == nil && txn != nil && turns.yield(ctx, txn) {
			txn, noted, rev, err = attempt(ctx, s, limits, rev, reruns(run), loser, &held, fn)
		}
		switch {
		case errors.Is(err, errGone):
			after = 0 // start over with a new snapshot
		case err != nil:
			return 0, err
		case txn == nil:
			return rev, nil
		default:
			res, err := s.commitRun(ctx, *txn, noted, before)
			if errors.Is(err, kv.ErrLeaseNotFound) && held.retire() {
				break // like a conflict
			}
			if badSum(err) {
				err = s.nameCounter(ctx, txn, err)
			}
			if err != nil && !(errors.Is(err, kv.ErrResultDropped) && res.Revision > 0) {
				if e, ok := errors.AsType[*kv.Error](err); ok {
					e.Op = "Update"
				}
				return 0, reruns(run).explain(err)
			}
			if res.Succeeded {
				committed = noted
				return res.Revision, nil
			}
			// A snapshot at this revision includes the conflicting change.
			after = res.Revision
			before = noted.read
		}
		conflict()
		if turn := turns.at(first(txn)); run == 0 {
			loser = newLoser(s.Line, rev)
			mine = turn.take(ctx, turns.timeout())
		} else if mine.waits() {
			mine.await(ctx, turns.timeout())
		} else if at := loser.lost(ctx, txn); at != 0 {
			after = max(after, at) // a member that lags may name an older revision
		} else if !turn.amongMembers() {
			pause(ctx, run)
			if loser.onlyReads(txn) { // by its commit, a busy writer would always have overtaken the known revision
				after = 0
			}
		}
		if err := kv.Ended(ctx); err != nil {
			return 0, &kv.Error{Op: "Update", Outcome: kv.OutcomeNotDone, Err: fmt.Errorf("%w: %v: %w", err, reruns(run+1), kv.ErrConflict)}
		}
	}
}

// commit runs txn. For setup, see AddSetup.
func (s Store) commit(ctx context.Context, txn kv.Txn, setup *kv.Txn) (kv.TxnResult, error) {
	res, err := s.Txn(ctx, txn)
	if len(setup.Then) == 0 {
		return res, err
	}
	if errors.Is(err, kv.ErrPermissionDenied) && kv.OutcomeOf(err) == kv.OutcomeNotDone {
		txn.Then = slices.DeleteFunc(slices.Clone(txn.Then), func(op kv.Op) bool {
			return slices.ContainsFunc(setup.Then, func(added kv.Op) bool {
				return op.Kind == added.Kind && op.Range == added.Range
			})
		})
		res, err = s.Txn(ctx, txn)
	}
	if errors.Is(err, kv.ErrTooLarge) && kv.OutcomeOf(err) == kv.OutcomeNotDone {
		res, err = s.Txn(ctx, *setup)
		res.Succeeded = false // the writes of txn need another run
	}
	return res, err
}

// first returns the first key that a transaction has read.
func first(t *kv.Txn) (key string) {
	if t != nil && len(t.If) > 0 {
		key, _, _ = t.If[0].Range.Bounds()
	}
	return key
}

// lastPause limits the pauses between runs. An Update pauses if it conflicts with another
// process, and has no turn in a line.
const lastPause = 16 * time.Millisecond

// pause waits for a random time, whose upper bound doubles with each run.
func pause(ctx context.Context, run int) {
	wait.Pause(ctx, nil, rand.N(min(500*time.Microsecond<<min(run, 10), lastPause)))
}

// errGone means that the snapshot's revision was compacted while fn was running.
var errGone = errors.New("revision was compacted")

// noting records whether a read failed because the snapshot's revision was compacted. An
// ErrCompacted from fn does not prove this, because it may come from elsewhere.
type noting struct {
	kv.Snapshot
	gone    bool
	reruns  reruns
	loser   *loser // may be nil
	setup   kv.Txn // see AddSetup
	read    digest
	scanned []string // the first maxListed keys that the scans of a rerun have found
}

func (n *noting) note(err error) error {
	n.gone = n.gone || errors.Is(err, kv.ErrCompacted)
	return n.reruns.explain(err)
}

func (n *noting) Get(ctx context.Context, key string) (kv.Item, error) {
	item, err := n.Snapshot.Get(ctx, key)
	n.read.revisions += item.ModRevision
	n.loser.noteGot(key, &item)
	return item, n.note(err)
}

func (n *noting) Scan(ctx context.Context, r kv.Range, o kv.ScanOptions) iter.Seq2[kv.Item, error] {
	return func(yield func(kv.Item, error) bool) {
		n.loser.noteScan(r)
		for item, err := range n.Snapshot.Scan(ctx, r, o) {
			if err == nil {
				n.noteScanned(&item)
				n.loser.noteScanned(r, &item)
			}
			if !yield(item, n.note(err)) {
				return
			}
		}
	}
}

// attempt runs fn once, on a snapshot at or above the revision after. txn is nil if fn did not
// change anything. rev is 0 if txn has no conditions, because it then needs no revision.
func attempt(ctx context.Context, s Store, limits kv.TxLimits, after kv.Revision, n reruns, l *loser, held *holders, fn func(*kv.Tx) error) (txn *kv.Txn, _ *noting, rev kv.Revision, err error) {
	snap, end, err := s.Begin(ctx, after)
	if err != nil {
		return nil, nil, 0, n.explain(err)
	}
	defer end()
	l.begin(snap, after)
	noted := &noting{
		Snapshot: snap,
		reruns:   n,
		loser:    l,
	}
	tx := kv.NewTx(ctx, owned{noted, s.Owner, n, &noted.setup, held}, limits)
	defer tx.End() // also runs if fn panics
	err = fn(tx)
	if failed := errOf(snap); failed != nil && !errors.Is(err, failed) { // fn has ignored or replaced the error
		return nil, nil, 0, n.explain(failed)
	}
	if err != nil {
		if noted.gone && errors.Is(err, kv.ErrCompacted) {
			err = errGone
		}
		return nil, nil, 0, err
	}
	if err := kv.Ended(ctx); err != nil {
		return nil, nil, 0, &kv.Error{Op: "Update", Outcome: kv.OutcomeNotDone, Err: n.explain(err)}
	}
	if !tx.Changes() {
		rev = snap.Revision()
		return nil, nil, rev, n.explain(errOf(snap))
	}
	t := tx.Txn()
	if len(t.If) > 0 {
		rev = snap.Revision()
	}
	l.noteRevision(rev)
	return &t, noted, rev, n.explain(errOf(snap))
}

// errOf returns the error of a Deferred snapshot, or nil.
func errOf(snap kv.Snapshot) error {
	if d, ok := snap.(Deferred); ok {
		return d.Err()
	}
	return nil
}

// View runs fn once on a snapshot.
func View(ctx context.Context, s Store, fn func(*kv.ReadTx) error) error {
	snap, end, err := s.Begin(ctx, 0)
	if err != nil {
		return err
	}
	defer end()
	tx := kv.NewReadTx(ctx, owned{Snapshot: snap, owner: s.Owner})
	defer tx.End()
	return fn(tx)
}
