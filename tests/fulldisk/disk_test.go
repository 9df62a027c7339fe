package fulldisk

import (
	"io/fs"
	"maps"
	"math/rand/v2"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/store/disk"
)

// smallDisk is a file system in memory that has a size. As on a real one, a file takes whole
// blocks, and keeps them until its last name and its last handle are gone. A write that does not
// fit fails.
type smallDisk struct {
	*disk.Mem
	total int64
	// compactionDelay is how long a compaction takes for each table that it writes.
	compactionDelay atomic.Int64

	mu    sync.Mutex // protects the fields below and those of the inodes, and is held while names change
	free  int64
	least int64 // the lowest value of free
	names map[string]*inode
}

type inode struct {
	bytes int64
	refs  int
}

const blockBytes = 4 << 10

// newSmallDisk returns a disk of which other programs use all but free bytes.
func newSmallDisk(total, free int64) *smallDisk {
	return &smallDisk{Mem: disk.NewMem(), total: total, free: free, least: free, names: map[string]*inode{}}
}

// killed returns the disk as the next process finds it if the present one is killed now.
func (d *smallDisk) killed() *smallDisk {
	d.mu.Lock()
	defer d.mu.Unlock()
	next := &smallDisk{total: d.total, free: d.free, least: d.least, names: map[string]*inode{},
		Mem: disk.CrashWith(d.Mem, vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(0, 0))})}
	copies := map[*inode]*inode{}
	for name, n := range d.names {
		if copies[n] == nil {
			copies[n] = &inode{bytes: n.bytes}
		}
		next.names[name] = copies[n]
		copies[n].refs++
	}
	return next
}

// usage returns the KiB below each name in the member's directory, and what is free.
func (d *smallDisk) usage() map[string]int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	kib := map[string]int64{"(free)": d.free >> 10, "(least free)": d.least >> 10}
	for name, n := range d.names {
		if parts := strings.Split(name, "/"); len(parts) > 2 && parts[2] == "checkpoints" {
			kib[parts[2]] += n.bytes >> 10
		} else if len(parts) > 2 || n.bytes > 4*blockBytes {
			kib[parts[1]] += n.bytes >> 10
		}
	}
	return kib
}

func (d *smallDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return vfs.DiskUsage{TotalBytes: uint64(d.total), AvailBytes: uint64(d.free), UsedBytes: uint64(d.total - d.free)}, nil
}

func (d *smallDisk) release(n *inode) {
	if n.refs--; n.refs == 0 {
		d.free += n.bytes
	}
}

// name makes name refer to n, or to nothing if n is nil.
func (d *smallDisk) name(name string, n *inode) {
	name = path.Clean(name)
	old := d.names[name]
	if delete(d.names, name); n != nil {
		n.refs++
		d.names[name] = n
	}
	if old != nil {
		d.release(old)
	}
}

// change calls update if op succeeds.
func (d *smallDisk) change(op func() error, update func()) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	err := op()
	if err == nil {
		update()
	}
	return err
}

func (d *smallDisk) open(name string, truncate bool, open func() (vfs.File, error)) (vfs.File, error) {
	f := &smallFile{disk: d}
	err := d.change(func() (err error) { f.File, err = open(); return err }, func() {
		if f.inode = d.names[path.Clean(name)]; f.inode == nil || truncate {
			f.inode = &inode{}
			d.name(name, f.inode)
		}
		f.inode.refs++
	})
	if err != nil {
		return nil, err
	}
	return f, nil
}

func (d *smallDisk) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if c == "pebble-compaction" {
		time.Sleep(time.Duration(d.compactionDelay.Load()))
	}
	return d.open(name, true, func() (vfs.File, error) { return d.Mem.Create(name, c) })
}

func (d *smallDisk) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return d.open(name, false, func() (vfs.File, error) { return d.Mem.OpenReadWrite(name, c, opts...) })
}

func (d *smallDisk) Link(old, name string) error {
	return d.change(func() error { return d.Mem.Link(old, name) }, func() { d.name(name, d.names[path.Clean(old)]) })
}

func (d *smallDisk) Rename(old, name string) error {
	return d.change(func() error { return d.Mem.Rename(old, name) }, func() {
		for rest, n := range d.below(old) {
			d.name(name+rest, n)
			d.name(old+rest, nil)
		}
	})
}

func (d *smallDisk) Remove(name string) error {
	return d.change(func() error { return d.Mem.Remove(name) }, func() { d.name(name, nil) })
}

func (d *smallDisk) RemoveAll(name string) error {
	return d.change(func() error { return d.Mem.RemoveAll(name) }, func() {
		for rest := range d.below(name) {
			d.name(name+rest, nil)
		}
	})
}

// below returns the file with this name, or those in the directory, by the rest of their names.
func (d *smallDisk) below(name string) map[string]*inode {
	found := map[string]*inode{}
	for other, n := range maps.All(d.names) {
		if rest, ok := strings.CutPrefix(other, path.Clean(name)); ok && (rest == "" || rest[0] == '/') {
			found[rest] = n
		}
	}
	return found
}

// OpenDir returns a directory that needs no sync, because the test only kills processes. A synced
// name would survive its removal.
func (d *smallDisk) OpenDir(name string) (vfs.File, error) {
	dir, err := d.Mem.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return unsynced{dir}, nil
}

// unsynced leaves out syncs, each of which would copy the whole file.
type unsynced struct{ vfs.File }

func (unsynced) Sync() error     { return nil }
func (unsynced) SyncData() error { return nil }

type smallFile struct {
	unsynced
	disk  *smallDisk
	inode *inode
	at    int64
}

// grow gives the file the blocks for its first end bytes.
func (f *smallFile) grow(end int64) error {
	d := f.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	more := max(0, (end+blockBytes-1)/blockBytes*blockBytes-f.inode.bytes)
	if more > d.free {
		d.least = 0
		return &fs.PathError{Op: "write", Path: "file", Err: syscall.ENOSPC}
	}
	f.inode.bytes += more
	d.free -= more
	d.least = min(d.least, d.free)
	return nil
}

func (f *smallFile) Preallocate(at, n int64) error { return f.grow(at + n) }

func (f *smallFile) Write(p []byte) (int, error) {
	if err := f.grow(f.at + int64(len(p))); err != nil {
		return 0, err
	}
	f.at += int64(len(p))
	return f.File.Write(p)
}

func (f *smallFile) WriteAt(p []byte, at int64) (int, error) {
	if err := f.grow(at + int64(len(p))); err != nil {
		return 0, err
	}
	return f.File.WriteAt(p, at)
}

func (f *smallFile) Close() error {
	return f.disk.change(f.File.Close, func() { f.disk.release(f.inode) })
}
