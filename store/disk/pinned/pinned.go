// Package pinned keeps an open store from changing the files of another one. The engines use paths,
// so after the store's directory has been deleted or renamed, they would reach whichever directory
// takes its place.
//
// Package datadir gives this file system to the state and the log of a store on a real disk.
package pinned

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/store/disk"
)

// FS is the operating system's file system for an open store. Before it opens or changes a file,
// and after an error, it checks that the pinned directories are still there. It fails for good once
// one is not. Reads, writes and syncs of open files are not checked. Pin, Release and Watch do
// nothing on a nil *FS.
//
// The check and the call are two steps, so a file that is opened for writing is checked again. A
// call that is under way at the moment of a move can still leave an empty file in the new
// directory, or rename or delete one there. The files of a Config.LogStore get only the check that
// Watch makes once a second.
type FS struct {
	disk.FS
	pins    atomic.Pointer[[]pin]
	moved   atomic.Pointer[error]
	onMoved func(error) // may be nil
}

// New returns an FS that calls onMoved once, when it finds that a directory has moved. onMoved may
// be nil.
func New(onMoved func(error)) *FS { return &FS{FS: disk.Default, onMoved: onMoved} }

// pin is a directory at its path. It stays open, so that no other directory gets its inode number.
type pin struct {
	dir  *os.File
	info iofs.FileInfo
}

// Pin adds a directory. It does nothing if path leads to none, as with a LogStore that has no
// files.
func (f *FS) Pin(path string) error {
	if f == nil {
		return nil
	}
	dir, err := os.Open(path)
	if errors.Is(err, iofs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	info, err := dir.Stat()
	if err != nil || !info.IsDir() {
		return errors.Join(err, dir.Close())
	}
	f.pins.Store(new(append(f.pinned(), pin{dir, info})))
	return nil
}

func (f *FS) pinned() []pin {
	if pins := f.pins.Load(); pins != nil {
		return *pins
	}
	return nil
}

// Release closes the directories. The checks go on, because a failed engine may still be running.
func (f *FS) Release() {
	if f == nil {
		return
	}
	for _, p := range f.pinned() {
		p.dir.Close() // nothing has been written through it
	}
}

// check returns an error if a path no longer leads to its directory. Other errors of the disk prove
// no such thing. The error does not match fs.ErrNotExist, which callers take for a missing file.
func (f *FS) check() error {
	if err := f.moved.Load(); err != nil {
		return *err
	}
	for _, p := range f.pinned() {
		now, err := os.Stat(p.dir.Name())
		if errors.Is(err, iofs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) || (err == nil && !os.SameFile(now, p.info)) {
			err = fmt.Errorf("the directory %s was deleted, moved or replaced while the store was open; end this process before you open that store again, and stop a program before you change its directory", p.dir.Name())
			if f.moved.CompareAndSwap(nil, &err) && f.onMoved != nil {
				f.onMoved(err)
			}
			return *f.moved.Load()
		}
	}
	return nil
}

// pathCheckInterval limits for how long a store whose directory is gone acknowledges writes.
const pathCheckInterval = time.Second

// Watch also finds a move while the store only appends to open files. It returns after a move, or
// when ctx ends.
func (f *FS) Watch(ctx context.Context) {
	if f == nil {
		return
	}
	tick := time.NewTicker(pathCheckInterval)
	defer tick.Stop()
	for f.check() == nil {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// Unwrap returns the wrapped file system.
func (f *FS) Unwrap() disk.FS { return f.FS }

var _ disk.DefaultFS = (*FS)(nil)

// StandsForDefault tells package disk to treat f like disk.Default.
func (f *FS) StandsForDefault() {}

var _ disk.LimitedFS = (*FS)(nil)

// Limits passes on the limits on inodes and quotas, which disk.Default knows on Linux.
func (f *FS) Limits(dir string) []disk.Limit {
	if l, ok := f.FS.(disk.LimitedFS); ok {
		return l.Limits(dir)
	}
	return nil
}

// writable opens a file for writing. That takes several system calls, so it checks again
// afterwards: the file may be the other store's.
func (f *FS) writable(open func() (vfs.File, error)) (vfs.File, error) {
	file, err := checked(f, open)
	if err != nil {
		return nil, err
	}
	if err := f.check(); err != nil {
		file.Close() // nothing has been written through it
		return nil, err
	}
	return file, nil
}

// checked calls op unless a directory has moved.
func checked[T any](f *FS, op func() (T, error)) (none T, _ error) {
	if err := f.check(); err != nil {
		return none, err
	}
	result, err := op()
	return result, f.explain(err)
}

func (f *FS) do(op func() error) error {
	if err := f.check(); err != nil {
		return err
	}
	return f.explain(op())
}

// explain returns the error of a call, or that of a move if there was one during the call. The
// caller would otherwise blame a missing file.
func (f *FS) explain(err error) error {
	if err == nil {
		return nil
	}
	return cmp.Or(f.check(), err)
}

func (f *FS) Stat(name string) (vfs.FileInfo, error) {
	info, err := f.FS.Stat(name)
	return info, f.explain(err)
}

func (f *FS) OpenDir(name string) (vfs.File, error) {
	dir, err := f.FS.OpenDir(name)
	return dir, f.explain(err)
}

func (f *FS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return f.writable(func() (vfs.File, error) { return f.FS.Create(name, c) })
}

func (f *FS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	return checked(f, func() (vfs.File, error) { return f.FS.Open(name, opts...) })
}

func (f *FS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return f.writable(func() (vfs.File, error) { return f.FS.OpenReadWrite(name, c, opts...) })
}

func (f *FS) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return f.writable(func() (vfs.File, error) { return f.FS.ReuseForWrite(old, name, c) })
}

func (f *FS) Lock(name string) (io.Closer, error) {
	return checked(f, func() (io.Closer, error) { return f.FS.Lock(name) })
}

func (f *FS) List(dir string) ([]string, error) {
	return checked(f, func() ([]string, error) { return f.FS.List(dir) })
}

func (f *FS) Link(old, name string) error {
	return f.do(func() error { return f.FS.Link(old, name) })
}

func (f *FS) Rename(old, name string) error {
	return f.do(func() error { return f.FS.Rename(old, name) })
}

func (f *FS) Remove(name string) error {
	return f.do(func() error { return f.FS.Remove(name) })
}

func (f *FS) RemoveAll(name string) error {
	return f.do(func() error { return f.FS.RemoveAll(name) })
}

func (f *FS) MkdirAll(dir string, mode os.FileMode) error {
	return f.do(func() error { return f.FS.MkdirAll(dir, mode) })
}
