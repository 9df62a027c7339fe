package datadir

import (
	"cmp"
	"errors"
	"fmt"
	iofs "io/fs"

	"github.com/replkv/replkv/store/disk"
)

// Nothing works on a full disk, because even opening the store or deleting data requires writing
// files. The store therefore stops growing before the disk is full (see replkv's quota), and keeps
// a ballast file that does nothing but take up space. If other programs fill the disk, Open deletes
// the ballast file, so that the store can start, delete data and compact.

// Room describes the free space on the disk that contains a member's directory.
type Room struct {
	Free int64
	// Reserve is how much space must be free for the store to grow: a quarter of the disk, but at most
	// 512 MiB. Writes in progress and compactions need some of it.
	Reserve int64
	// Ballast is the largest size of the ballast file: a tenth of the disk, but at most 128 MiB.
	Ballast int64
}

// Room returns the disk's free space, or false if the file system does not report it.
func (d *Dir) Room() (Room, bool) { return d.cfg.room() }

func (c *Config) room() (Room, bool) {
	du, err := c.FS.GetDiskUsage(c.Dir)
	if err != nil || du.TotalBytes == 0 { // many FUSE file systems report zeros
		return Room{}, false
	}
	return Room{Free: int64(min(du.AvailBytes, 1<<62)), Reserve: int64(min(du.TotalBytes/4, 512<<20)), Ballast: int64(min(du.TotalBytes/10, 128<<20))}, true
}

// dropBallast deletes the ballast file if the disk is full, so that the store can be opened.
func (c *Config) dropBallast() error {
	r, known := c.room()
	if !known || r.Free >= r.Ballast {
		return nil
	}
	err := c.FS.Remove(c.path(ballastName))
	if errors.Is(err, iofs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("the disk is full, and its reserved space cannot be released: %w", err)
	}
	c.Logger.Warn("the disk is full, so the reserved space was released; delete data or other files", "free", r.Free)
	return nil
}

const (
	// minBallast is enough to begin new files, and for a memtable of tiny keys, which take very little
	// space in the log.
	minBallast = 8 << 20
	// ballastFactor is how much ballast each byte of the state and of the log needs. Open writes the
	// rows of the log's entries again, a deletion may take more space than its key, and a compaction
	// copies all of these.
	ballastFactor = 4
	// ballastStep is the smallest amount by which the file grows.
	ballastStep = 1 << 20
)

// FitBallast gives the ballast file the size that the store needs, unless that would use the
// reserve. It must not be called concurrently.
func (d *Dir) FitBallast(r Room) error {
	state, err := d.State.Size()
	if err != nil {
		return nil // the store is closing
	}
	want := min(r.Ballast, minBallast+ballastFactor*(state+d.Log.BytesFrom(0))/ballastStep*ballastStep)
	// Preallocated space is not part of a file's size, so a file from an earlier start may have any size.
	tooLarge := cmp.Or(d.ballast, r.Ballast) >= 2*want
	if want <= d.ballast && !tooLarge || r.Free < r.Reserve+want-d.ballast {
		return nil
	}
	name := d.cfg.path(ballastName)
	if tooLarge {
		if err := d.cfg.FS.Remove(name); err != nil && !errors.Is(err, iofs.ErrNotExist) {
			return err
		}
		d.ballast = 0
	}
	if err := disk.Occupy(d.cfg.FS, name, want); err != nil {
		return err
	}
	d.ballast = want
	return nil
}
