package index

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/internal/engine"
	"github.com/replkv/replkv/store/internal/row"
)

// This file decides how many bytes a step of background work may copy, given the free disk space
// and the quota. All jobs that copy rows follow this one rule.

// Space describes the free space that is available to background work, in bytes. A field is
// math.MaxInt64 if there is no such limit.
type Space struct {
	Quota int64 // how much the state can grow before the quota refuses writes
	Spare int64 // how much all files can grow before only the disk's emergency reserve is left
	Free  int64 // the free space on the disk, including that reserve
	// SnapshotOpen is true while a read view has a Pebble snapshot, so that overwritten rows still
	// count towards the state's size. Linked is true while a backup, a state transfer or a repair
	// has a Pebble checkpoint, whose hard links keep deleted files on the disk.
	SnapshotOpen, Linked bool
	Uptime               time.Duration // how long the store has been open
}

// copyPurpose says why a background step copies rows, which decides how much space it may use.
type copyPurpose int

const (
	toTidy copyPurpose = iota // to make reads faster, or to reduce the number of files
	toFree                    // to drop garbage, and so free more space than the copy takes
)

// held reports whether a snapshot or a checkpoint keeps replaced data from being freed.
func (r Space) held() bool { return r.SnapshotOpen || r.Linked }

// budget returns how many bytes a step with this purpose may copy. Half of the available space is
// left for writers. Only a copy that soon frees more than it takes may use the disk's emergency
// reserve.
func (r Space) budget(why copyPurpose) int64 {
	switch {
	case why == toTidy && r.held():
		return 0
	case why == toTidy, r.SnapshotOpen:
		return max(0, min(r.Quota, r.Spare)/2)
	case r.Linked:
		return max(0, r.Spare/2)
	}
	return r.Free - r.Free/8
}

// minMoveBytesPerSecond is a low estimate of how fast a segment is moved into a sorted run, even if
// the move pauses for writers.
const minMoveBytesPerSecond = 4 << 20

// outlasts reports whether the store has already been open for longer than it takes to move so many
// bytes into a sorted run. An interrupted move starts over, so a program that always runs briefly
// must not begin a long one.
func (r Space) outlasts(bytes int64) bool {
	return float64(bytes)/minMoveBytesPerSecond <= r.Uptime.Seconds()
}

// errNoSpace means that a step of garbage collection was skipped for lack of disk space. Smaller
// steps may still fit.
var errNoSpace = fmt.Errorf("%w: too little space", ErrPostponed)

// mayFree returns an error if there is not enough space for garbage collection to copy so many
// bytes.
func (r Space) mayFree(bytes int64) error {
	why := "the disk is full; delete more keys or other files"
	switch {
	case bytes <= r.budget(toFree):
		return nil
	case r.SnapshotOpen:
		why = "a read that is in progress keeps the old data; it is freed after that"
	case r.Linked:
		why = "a backup or a transfer keeps the old files; they are freed after that"
	}
	return fmt.Errorf("%w to copy %d bytes, because %s", errNoSpace, bytes, why)
}

// exceptNoSpace returns err, unless it says that a step or its Pebble compaction lacked disk space.
// It then stores err in *skipped and returns nil, so that the caller continues with other steps.
func exceptNoSpace(err error, skipped *error) error {
	if errors.Is(err, errNoSpace) || errors.Is(err, engine.ErrNoSpace) {
		*skipped = err
		return nil
	}
	return err
}

func (x *Index) space() Space {
	r := x.measureSpace()
	r.SnapshotOpen = x.views.snapshots.Load() > 0
	return r
}

// maxTombstoneBytes is the size at which dropDeleted commits its Pebble batch. It is small beside
// the reserve of any disk.
const maxTombstoneBytes = 128 << 10

// dropAllDeleted removes the rows of all keys that were deleted at or before the GC watermark. Each
// of Pebble's tombstones repeats its key, so that takes space before it frees any. Once the
// tombstones have taken half of the free space, a compaction has to drop them before more are
// written.
func (x *Index) dropAllDeleted(ctx context.Context, watermark uint64) error {
	fits := func() error {
		space := Space{Free: x.space().Free - 2*disk.LastMargin} // the compaction needs the rest
		return space.mayFree(x.tombstones + maxTombstoneBytes)
	}
	x.tombstones = max(x.tombstones, x.eng.Uncompacted()) // that compaction copies these rows too
	pace := newPacer(ctx)
	for from := row.NumberKey(row.SpaceDeleted, x.cleared+1); from != nil && x.cleared < watermark; {
		if fits() != nil {
			if err := cmp.Or(x.compactRemoved(ctx), fits()); err != nil {
				return err
			}
		}
		next, written, err := x.dropDeleted(from, watermark)
		x.tombstones += written
		if err == nil {
			err = pace.rest()
		}
		if err != nil {
			return err
		}
		from = next
	}
	return nil
}
