package datadir

import (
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
	// Ballast is the size of the ballast file: a tenth of the disk, but at most 128 MiB.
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
	c.Logger.Warn("the disk is full, so the reserved space was released; delete data or other files", "free", r.Free, "released", r.Ballast)
	return nil
}

// TakeBallast creates the ballast file if it does not exist.
func (d *Dir) TakeBallast(r Room) error {
	return disk.Occupy(d.cfg.FS, d.cfg.path(ballastName), r.Ballast)
}
