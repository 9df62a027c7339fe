package datadir

import (
	"cmp"
	"errors"
	"fmt"
	iofs "io/fs"
	"strconv"

	"github.com/replkv/replkv/internal/base/hidden"
	"github.com/replkv/replkv/internal/base/margin"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/disk"
)

// Nothing works on a full disk, because even opening the store or deleting data requires writing
// files. The store therefore stops growing before the disk is full (see replkv's quota), and keeps
// ballast: a file that only takes up space, and empty files that only take up inodes. If other programs
// fill the disk, Open deletes the ballast, so that the store can start, delete data and compact.

// Supply describes how much of one resource is left. It is zero if that is unknown.
type Supply struct {
	disk.Limit
	// Reserve is how much must be free for the store to grow: a quarter, but at most 512 MiB or 1,024
	// inodes. Writes in progress and compactions need some of it.
	Reserve int64
	// Ballast is the most that the ballast takes: a tenth, but at most 128 MiB or 32 inodes.
	Ballast int64
}

// Room describes what is free on the disk that contains a member's directory.
type Room struct {
	Supply // of bytes
	Inodes Supply
}

// Room returns what is free on the disk, or false if the file system does not report it.
func (d *Dir) Room() (Room, bool) { return d.cfg.room() }

func (c *Config) room() (Room, bool) {
	//lint:ignore SA1019 replkv itself may use it
	bytes, inodes := disk.Limits(c.FS, c.Dir)
	return Room{
		Supply{bytes, margin.Reserve(bytes.Total), min(bytes.Total/10, 128<<20)},
		Supply{inodes, min(inodes.Total/4, 1024), min(inodes.Total/10, 32)},
	}, bytes.Total > 0 || inodes.Total > 0
}

// limited makes a state keep to the reserve and the quota when it copies its own rows.
func (c *Config) limited(o store.Options) store.Options {
	*hidden.Of(&o) = &margin.Limits{Quota: c.Quota}
	return o
}

// dropBallast deletes the ballast of a resource that has run out, so that the store can be opened.
func (c *Config) dropBallast() error {
	r, _ := c.room()
	for _, b := range []struct {
		Supply
		name string
	}{{r.Supply, ballastName}, {r.Inodes, inodeBallastName}} {
		if b.Free >= b.Ballast {
			continue
		}
		if _, err := c.FS.Stat(c.path(b.name)); errors.Is(err, iofs.ErrNotExist) {
			continue
		}
		if err := c.FS.RemoveAll(c.path(b.name)); err != nil {
			return fmt.Errorf("the disk is full, and its reserved space cannot be released: %w", err)
		}
		c.Logger.Warn("the disk is full, so the reserved space was released; delete data or other files", "free", b.Free, "of", b.Resource)
	}
	return nil
}

// inodeBallastName is a directory of empty files.
const inodeBallastName = "ballast-inodes"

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

// FitBallast gives the ballast the size that the store needs, unless that would use the reserve. It must
// not be called concurrently.
func (d *Dir) FitBallast(r Room) error {
	return errors.Join(d.fitBytes(r.Supply), d.fitInodes(r.Inodes))
}

func (d *Dir) fitInodes(s Supply) error {
	if s.Ballast == 0 || s.Free <= s.Reserve+s.Ballast {
		return nil
	}
	fs, dir := d.cfg.FS, d.cfg.path(inodeBallastName)
	name := func(i int64) string { return fs.PathJoin(dir, strconv.FormatInt(i+1, 10)) }
	if _, err := fs.Stat(name(s.Ballast - 1)); !errors.Is(err, iofs.ErrNotExist) {
		return err
	}
	if err := fs.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	for i := range s.Ballast {
		f, err := fs.Create(name(i), "")
		if err != nil {
			return err
		}
		if err := f.Close(); err != nil {
			return err
		}
	}
	return nil
}

func (d *Dir) fitBytes(r Supply) error {
	if r.Total == 0 {
		return nil
	}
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
