package replkv

import (
	"context"
	"errors"
	"io"
	"time"

	grpcpeer "google.golang.org/grpc/peer"

	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/internal/upkeep/integrity"
	"github.com/replkv/replkv/transport"
	"github.com/replkv/replkv/transport/peerpb"
)

// ScrubStatus describes a member's search for damaged files. See DB.Scrub.
type ScrubStatus struct {
	Running               bool
	DoneBytes, TotalBytes int64     // of the current or the last scrub since Open
	Passed                time.Time // when a scrub last found no damage; zero if unknown
	// Damage wraps ErrCorrupt from the moment damage is found until it is repaired or a scrub passes, also across restarts.
	// It is nil if no damage is known.
	Damage error
}

func (db *DB) scrubStatus() ScrubStatus { return ScrubStatus(db.keeper.ScrubStatus()) }

// Scrub verifies the checksums in this member's files, and then compares the items and leases of all members. It
// reads at a limited rate, and Status shows its progress. RequestTimeout does not apply. If ctx is
// done first, Scrub returns, and a scrub that has begun goes on. Each member also scrubs by itself; see
// Config.ScrubInterval.
//
// Scrub returns ErrCorrupt if a file is damaged or if members differ. The member in question then repairs itself
// if it can; see docs/damage.md. Scrub needs no quorum: if a member cannot be compared, it returns nil, and
// Status.Comparison.Unknown says why.
func (db *DB) Scrub(ctx context.Context) error {
	call, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(db.ctx, cancel)()
	err := db.keeper.Scrub(call)
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return db.wrap("Scrub", OutcomeNotDone, ctx.Err())
	case db.ctx.Err() != nil:
		err = db.stopped()
	}
	return db.wrap("Scrub", OutcomeNotDone, err)
}

// ComparisonStatus describes what a member has learned by comparing its state with those of the others. See
// docs/damage.md.
type ComparisonStatus struct {
	// Agreed is when the log had last had the same effects on all members. This is checked every five election
	// timeouts. DataAgreed is when a scrub last found the same items and leases on all members. Both are zero if
	// that has not happened since Open.
	Agreed, DataAgreed time.Time
	// Items is how many items the current or the last scrub has compared.
	Items int64
	// Unknown says why the latest comparison has not covered all members. It is "" if it has.
	Unknown string
	// Difference wraps ErrCorrupt while other members are known to differ from this one.
	Difference error
	// Others is the damage or the difference that another member has just reported, or "".
	Others string
}

// RepairStatus describes the repair of a member's damaged files, or of a state that differs from the majority's.
type RepairStatus struct {
	// Refusal wraps ErrCorrupt while the member serves no reads, because its state differs from the majority's, or
	// is too damaged to apply entries. It still votes and appends. A single store refuses only writes.
	Refusal error
	Running bool  // the member is fetching another member's state
	Repairs int   // completed since Open
	Err     error // why the latest attempt has failed; nil if nothing needs a repair
	// Kept lists the directories of states that were replaced after they had differed from others. They stay until
	// an operator deletes them. Inspect and Recover accept them.
	Kept []string
}

func (db *DB) newKeeper() *integrity.Keeper {
	return integrity.New(integrity.Config{ID: db.cfg.ID, ElectionTimeout: db.cfg.ElectionTimeout, ScrubInterval: db.cfg.ScrubInterval,
		Dir: db.dir, Node: db.node, Peers: db.group, States: db.trans, FSM: db.fsm, SendRate: &db.fsm.rate, Failing: db.failing, Logger: db.log})
}

func (db *DB) keep() {
	defer db.keeper.Wait()
	if err := db.keeper.Run(db.ctx); err != nil {
		db.fatal(err)
	}
}

func (db *DB) serveCompare(ctx context.Context, _ transport.Identity, req *peerpb.CompareRequest) (*peerpb.CompareResponse, error) {
	return db.keeper.Serve(ctx, req), nil
}

func (db *DB) sendState(ctx context.Context, to transport.Identity, index uint64, w io.Writer) error {
	return db.keeper.SendState(ctx, to.From, index, w)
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
	if _, already := errors.AsType[unserved](err); already || !errors.Is(err, ErrCorrupt) || db.ctx.Err() != nil || !db.dir.HasPeers() {
		return err
	}
	return unserved{err}
}

// awaitRepair reports whether the state of a generation has been replaced before the call has ended. A call that
// has arrived over gRPC waits only briefly, because its client can ask another member.
func (db *DB) awaitRepair(ctx context.Context, g *generation) bool {
	if !db.dir.HasPeers() {
		return false
	}
	var brief <-chan time.Time
	if _, remote := grpcpeer.FromContext(ctx); remote {
		brief = time.After(db.cfg.ElectionTimeout / 4)
	}
	select {
	case <-g.ended:
		return true
	case <-brief:
	case <-ctx.Done():
	case <-db.limit(ctx).Done():
	}
	return false
}

// awaitUsable waits while the member may not serve reads.
func (db *DB) awaitUsable(ctx context.Context) error {
	for {
		g := db.fsm.generation.Load()
		if err := db.dir.Denies(condition.Grade.MayRead); err == nil || !db.awaitRepair(ctx, g) {
			return db.needsRepair(err)
		}
	}
}
