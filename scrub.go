package replkv

import (
	"context"
	"time"

	"github.com/replkv/replkv/internal/feed"
	"github.com/replkv/replkv/internal/scrub"
)

// ScrubStatus describes a member's search for damaged files. See DB.Scrub.
type ScrubStatus struct {
	Running               bool
	DoneBytes, TotalBytes int64     // of the current or the last scrub since Open
	Passed                time.Time // when a scrub last found no damage; zero if unknown
	// Damage wraps ErrCorrupt from the moment damage is found until a scrub passes, also across restarts.
	// It is nil if no damage is known.
	Damage error
}

// scrubRate is how many bytes a scrub reads per second.
const scrubRate = 16 << 20

func (db *DB) newScrubber() *scrub.Scrubber {
	rate := &feed.Rate{PerSecond: scrubRate}
	return scrub.New(scrub.Config{Interval: db.cfg.ScrubInterval, Passed: db.dir.Scrubbed.Passed, Suspect: db.dir.Scrubbed.Suspect,
		Verify: db.dir.Scrub, Pace: rate.Wait, RecordPassed: db.dir.RecordPassed, RecordSuspect: db.dir.RecordSuspect, Logger: db.log})
}

// Scrub verifies the checksums in the files that hold this member's keys, values and history. It reads 16 MiB
// per second, and Status.Scrub shows its progress. It needs no quorum, and RequestTimeout does not apply. If
// ctx is done first, Scrub returns, and a scrub that has begun goes on.
//
// Scrub returns ErrCorrupt if a file is damaged. The member is then Degraded, but keeps running until it needs
// the damaged part. Each member also scrubs by itself; see Config.ScrubInterval.
func (db *DB) Scrub(ctx context.Context) error {
	call, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(db.ctx, cancel)()
	err := db.scrubber.Now(call)
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		err = ctxError(ctx, ctx.Err())
	}
	return db.readError("Scrub", err)
}
