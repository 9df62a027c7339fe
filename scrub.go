package replkv

import (
	"context"
	"time"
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
