package replkv

import (
	"context"
	"fmt"
	"time"

	"github.com/replkv/replkv/internal/upkeep/scrub"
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

// scrubBytesPerSecond limits how fast a scrub reads.
const scrubBytesPerSecond = 16 << 20

func (db *DB) newScrubber(pace func(context.Context, int) error) *scrub.Scrubber {
	return scrub.New(scrub.Config{Interval: db.cfg.ScrubInterval, Passed: db.dir.Scrubbed.Passed, Suspect: db.dir.Scrubbed.Suspect,
		Verify: db.dir.Scrub, Compare: db.comparer.Data, Pace: pace, Found: db.repairer.Wake,
		Ended:        func(err error) { db.failing.Report("could not finish a scrub", err) },
		RecordPassed: db.dir.RecordPassed, Logger: db.log,
		RecordSuspect: func() error {
			if db.dir.Damage() == nil && db.comparer.Dispute() == nil { // a member that a majority overrules keeps its own record
				return nil
			}
			return db.dir.RecordSuspect()
		}})
}

var errSuspect = fmt.Errorf("%w: damage was found before this start, and no scrub has finished since", ErrCorrupt)

func (db *DB) scrubStatus() ScrubStatus {
	s := db.scrubber.Status()
	out := ScrubStatus{Running: s.Running, DoneBytes: s.DoneBytes, TotalBytes: s.TotalBytes, Passed: s.Passed, Damage: db.dir.Damage()}
	if out.Damage == nil && s.Suspect {
		out.Damage = errSuspect
	}
	return out
}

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
	err := db.scrubber.Now(call)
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
