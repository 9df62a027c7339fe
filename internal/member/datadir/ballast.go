package datadir

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"regexp"
	"strconv"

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

// Space describes what is free on the disk that contains a member's directory.
type Space struct {
	Supply // of bytes
	Inodes Supply
}

// Space returns what is free on the disk, or false if the file system does not report it.
func (d *Dir) Space() (Space, bool) { return d.cfg.space() }

func (c *Config) space() (Space, bool) {
	bytes, inodes := disk.Limits(c.FS, c.Dir)
	return Space{
		Supply{bytes, disk.Reserve(bytes.Total), min(bytes.Total/10, 128<<20)},
		Supply{inodes, min(inodes.Total/4, 1024), min(inodes.Total/10, 32)},
	}, bytes.Total > 0 || inodes.Total > 0
}

// DiskBytes returns the size of the disk that has dir, or will have it once it is created. It returns 0 if that is unknown.
func DiskBytes(fs disk.FS, dir string) int64 {
	for {
		if _, err := fs.Stat(dir); !errors.Is(err, iofs.ErrNotExist) || fs.PathDir(dir) == dir {
			r, _ := (&Config{FS: fs, Dir: dir}).space()
			return r.Total
		}
		dir = fs.PathDir(dir)
	}
}

// Unflushed returns about how much the state has yet to write for the entries that it has applied.
func (d *Dir) Unflushed() int64 {
	return d.State.Unflushed()
}

// StateBytes returns the size that the state will have after a flush, or 0 if it is closed.
func (d *Dir) StateBytes() int64 {
	size, _ := d.State.Size()
	return size + d.Unflushed()
}

// limited makes a state keep to the reserve and the quota when it copies its own rows.
func (c *Config) limited(o store.Options) store.Options {
	o.Limits = &disk.SpaceLimits{Quota: c.Quota}
	return o
}

// makeSpace frees what a full disk can do without, so that the store can be opened. It must precede the first write, and
// follow the checks that the directory is this member's. store.Open deletes the temporary files of the state.
func (c *Config) makeSpace() error {
	r, _ := c.space()
	if r.Total > 0 && r.Total < disk.SmallestDisk-disk.SmallestDisk/4 { // the file system takes a part for itself
		c.Logger.Warn("the disk is smaller than 64 MiB, so the store may stop when it is full", "bytes", r.Total)
	}
	if r.Free < r.Reserve || r.Inodes.Free < r.Inodes.Reserve {
		if err := c.dropSpareLogFiles(); err != nil {
			return fmt.Errorf("the disk is full, and the spare files of the log cannot be deleted: %w", err)
		}
	}
	return c.dropBallast(r)
}

// spareLogFile matches the files that package raftlog keeps for reuse. They contain no entries.
var spareLogFile = regexp.MustCompile(`^spare-\d{8,}-[0-9a-f]{16}\.log$`)

// dropSpareLogFiles must not be called while the log is open.
func (c *Config) dropSpareLogFiles() (err error) {
	names, _ := c.FS.List(c.path(logName)) // opening the log reports what is wrong with it
	for _, name := range names {
		if spareLogFile.MatchString(name) {
			err = errors.Join(err, c.FS.Remove(c.FS.PathJoin(c.path(logName), name)))
		}
	}
	return err
}

// dropBallast deletes the ballast of a resource that has run out.
func (c *Config) dropBallast(r Space) error {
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
	// minBallast is enough to begin new files, and for the first deletions.
	minBallast = 8 << 20
	// ballastPart is the part of the state that the ballast has in addition, because a compaction copies some of it.
	ballastPart = 4
	// A start after a crash writes the rows of the log's newest entries again, which take up to replayFactor times their size.
	// They were all in memtables, so they do not exceed maxReplayed.
	replayFactor, maxReplayed = 4, 64 << 20
	// ballastStep is the smallest amount by which the file grows.
	ballastStep = 1 << 20
)

// FitBallast gives the ballast the size that the store needs, unless that would use the reserve. It must
// not be called concurrently.
func (d *Dir) FitBallast(r Space) error {
	return errors.Join(d.fitBytes(r.Supply), d.fitInodes(r.Inodes))
}

// BallastBytes returns the size that FitBallast has given the file. It must not overlap with FitBallast.
func (d *Dir) BallastBytes() int64 { return d.ballast }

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

// ballastFor returns the size of the file for a state, and for the entries that a start may have to apply again.
func (s Supply) ballastFor(state, entries int64) int64 {
	return min(s.Ballast, minBallast+(state/ballastPart+min(replayFactor*entries, maxReplayed))/ballastStep*ballastStep)
}

func (d *Dir) fitBytes(r Supply) error {
	state, err := d.State.Size()
	if r.Total == 0 || err != nil { // the store is closing
		return nil
	}
	want := r.ballastFor(state, d.Log.BytesFrom(d.durableAtOpen+1))
	maxBytes := d.maxBallast(r)
	if r.Free+d.ballast-want >= r.Reserve+r.Reserve/4 {
		return d.resizeBallast(r, want, maxBytes >= 2*want)
	}
	// No write must be refused for what a start might need, but does not need at the moment.
	want = min(want, r.ballastFor(state, d.Unflushed()/replayFactor))
	if d.ballast == 0 && r.Free > r.Reserve/2 {
		if _, err := d.cfg.FS.Stat(d.cfg.path(ballastName)); err == nil && maxBytes > want {
			r.Free += maxBytes
		}
	}
	return d.resizeBallast(r, want, maxBytes > want+minBallast/2)
}

// maxBallast returns how much space the ballast can have. Preallocated space is not part of a file's size, so an empty
// file from an earlier start may have any amount. A file that was filled has its size, and is slow to write again.
func (d *Dir) maxBallast(r Supply) int64 {
	if d.ballast > 0 {
		return d.ballast
	}
	if info, err := d.cfg.FS.Stat(d.cfg.path(ballastName)); err == nil && info.Size() > 0 {
		return info.Size()
	}
	return r.Ballast
}

// Shrink frees what only a running store needs. The state, which has that many bytes, and the log must have been closed.
func (d *Dir) Shrink(stateBytes int64) error {
	err := d.cfg.dropSpareLogFiles()
	if r, _ := d.Space(); d.ballast > r.ballastFor(stateBytes, 0) {
		err = errors.Join(err, d.resizeBallast(r.Supply, r.ballastFor(stateBytes, 0), true))
	}
	return err
}

func (d *Dir) resizeBallast(r Supply, want int64, tooLarge bool) error {
	if (want <= d.ballast && !tooLarge) || r.Free < r.Reserve+want-d.ballast {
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
