package index

import (
	"errors"
	"fmt"
	"time"

	"github.com/replkv/replkv/store/internal/engine"
)

// This file has the one rule for all work that copies rows: how many bytes may a step copy now?

// Room is what that rule goes by. Without a limit, a number is math.MaxInt64.
type Room struct {
	Quota int64 // by how many bytes the state can grow before writes are refused
	Spare int64 // the same for all files on the disk
	Free  int64 // on the disk, including its reserve
	// Viewed is true while a view has a snapshot, so that replaced rows stay in the state. Linked is true while a backup,
	// a base, a transfer or a repair has a checkpoint, so that replaced files stay on the disk.
	Viewed, Linked bool
	Uptime         time.Duration // of the store
}

// purpose is why a step copies.
type purpose int

const (
	toTidy purpose = iota // it makes reads faster, or files fewer
	toFree                // it leaves out garbage
)

func (r Room) held() bool { return r.Viewed || r.Linked }

// budget returns how many bytes a step may copy. Half of the room stays for writers. Only a copy that soon frees more than it
// takes may use the reserve.
func (r Room) budget(why purpose) int64 {
	switch {
	case why == toTidy && r.held():
		return 0
	case why == toTidy, r.Viewed:
		return max(0, min(r.Quota, r.Spare)/2)
	case r.Linked:
		return max(0, r.Spare/2)
	}
	return r.Free - r.Free/8
}

// movedPerSecond is less than a move copies even while it rests for writers.
const movedPerSecond = 4 << 20

// outlasts reports whether the store has been open for longer than a move takes. An interrupted move starts over, so a
// program that always runs briefly must not begin a long one.
func (r Room) outlasts(bytes int64) bool { return float64(bytes)/movedPerSecond <= r.Uptime.Seconds() }

// errNoRoom marks a step that has not been taken. Others may still fit.
var errNoRoom = fmt.Errorf("%w: too little room", ErrPostponed)

// mayFree returns why a step toFree cannot copy so many bytes, or nil.
func (r Room) mayFree(bytes int64) error {
	why := "the disk is full; delete more keys or other files"
	switch {
	case bytes <= r.budget(toFree):
		return nil
	case r.Viewed:
		why = "a read that is in progress keeps the old data; it is freed after that"
	case r.Linked:
		why = "a backup or a transfer keeps the old files; they are freed after that"
	}
	return fmt.Errorf("%w to copy %d bytes, because %s", errNoRoom, bytes, why)
}

// exceptNoRoom returns err, unless a step or its compaction had no room. It stores such an error in skipped.
func exceptNoRoom(err error, skipped *error) error {
	if errors.Is(err, errNoRoom) || errors.Is(err, engine.ErrNoRoom) {
		*skipped = err
		return nil
	}
	return err
}

func (x *Index) room() Room {
	r := x.measureRoom()
	r.Viewed = x.views.snapshots.Load() > 0
	return r
}
