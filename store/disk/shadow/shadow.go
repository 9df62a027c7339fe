// Package shadow lets a reader open the directory of a stopped store without changing a file. The
// engines write when they open, for example to recover from a crash. So package datadir gives them
// this file system, which reads the directory and keeps all changes in memory.
package shadow

import (
	"crypto/rand"
	"errors"
	"io"
	iofs "io/fs"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/store/disk"
)

// Open returns a file system that has the files that base has in dir, and that keeps all changes in
// memory. It writes nothing to dir. Until the lock is closed, no store can open dir, but other
// shadows can.
func Open(base vfs.FS, dir string) (_ vfs.FS, lock io.Closer, err error) {
	locker := base
	if base == disk.Default {
		locker = sharing{base}
	}
	if lock, err = disk.Lock(locker, dir); errors.Is(err, iofs.ErrNotExist) {
		lock = io.NopCloser(nil) // a new file might belong to another user than the store
	} else if err != nil {
		return nil, nil, err
	}
	s := shadow{vfs.NewMem(), base, rand.Text()}
	if err := s.add(dir, dir); err != nil {
		return nil, nil, errors.Join(err, lock.Close())
	}
	return s, lock, nil
}

// Is reports whether fs comes from Open.
func Is(fs vfs.FS) bool {
	_, is := fs.(shadow)
	return is
}

// sharing takes a shared lock where the system has one. Elsewhere it also excludes other readers.
type sharing struct{ vfs.FS }

// shadow has a stub in memory for each real file, with the mark and the real path. So listing,
// linking, renaming and removing need no code here.
type shadow struct {
	vfs.FS
	base vfs.FS
	mark string
}

var _ disk.MemoryFS = shadow{}

// WritesToMemory makes a state on this file system leave its files as they are. Rewriting them
// would copy them into memory.
func (shadow) WritesToMemory() {}

const maxStubBytes = 8 << 10

// add creates the stubs for a real file or directory.
func (s shadow) add(path, name string) error {
	info, err := s.base.Stat(path)
	if err != nil {
		return err
	}
	if !info.IsDir() {
		return s.fill(name, strings.NewReader(s.mark+path))
	}
	names, err := s.base.List(path)
	err = errors.Join(err, s.MkdirAll(name, 0o700))
	for _, n := range names {
		if err == nil && !input.IsStray(n) {
			if err = s.add(s.base.PathJoin(path, n), s.PathJoin(name, n)); errors.Is(err, iofs.ErrNotExist) {
				err = nil // a symbolic link that leads nowhere
			}
		}
	}
	return err
}

func (s shadow) fill(name string, r io.Reader) error {
	f, err := s.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, r)
	return errors.Join(err, f.Close())
}

// target returns the real path if name is a stub.
func (s shadow) target(name string) (path string, stub bool) {
	b, _ := disk.ReadFile(s.FS, name, maxStubBytes) // a stub is always readable
	return strings.CutPrefix(string(b), s.mark)
}

func (s shadow) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if path, stub := s.target(name); stub {
		return s.base.Open(path, opts...)
	}
	return s.FS.Open(name, opts...)
}

func (s shadow) Stat(name string) (vfs.FileInfo, error) {
	if path, stub := s.target(name); stub {
		return s.base.Stat(path)
	}
	return s.FS.Stat(name)
}

func (s shadow) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	if err := s.load(name); err != nil {
		return nil, err
	}
	return s.FS.OpenReadWrite(name, c, opts...)
}

func (s shadow) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if err := s.load(old); err != nil {
		return nil, err
	}
	return s.FS.ReuseForWrite(old, name, c)
}

// load replaces a stub with a copy of its file.
func (s shadow) load(name string) error {
	path, stub := s.target(name)
	if !stub {
		return nil
	}
	f, err := s.base.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(s.fill(name, f), f.Close())
}
