// Package disk has what replkv needs of a file system, beyond its engines. The state, the raft log
// and package datadir call it. It works on any [FS], so that tests can use their own.
//
//   - File operations (disk.go). Once one has returned nil, its effect is durable.
//   - Free space: what limits a disk (limits.go), and how much of it must stay free (reserve.go).
//   - Additions to Pebble: a scheduler of compactions (scheduler.go), and a fast check for damaged
//     blocks (blocksum.go).
//   - A file system in memory that can crash, for tests (mem.go).
package disk

import (
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/oserr"
)

// FS is the file system that holds all files of a member.
type FS = vfs.FS

// Default is the operating system's file system. Only the owner has access to the files and
// directories that it creates.
var Default FS = osFS{privateFS{vfs.Default}}

// isDefault reports whether fs is Default, or one of replkv's own wrappers that only add checks to it.
func isDefault(fs FS) bool {
	_, stands := fs.(DefaultFS)
	return stands || fs == Default
}

// MkdirAll creates dir along with any missing parents. Only the owner has access to them.
func MkdirAll(fs FS, dir string) error {
	parent := fs.PathDir(fs.PathJoin(dir)) // PathJoin removes a separator at the end
	info, err := fs.Stat(dir)
	if err == nil && info.IsDir() {
		// A process may have been killed right after it created dir. If the parent is off limits, dir
		// was created by another program.
		if err = SyncDir(fs, parent); errors.Is(err, iofs.ErrPermission) || errors.Is(err, syscall.EROFS) {
			return nil
		}
		return err
	}
	if err != nil && !errors.Is(err, iofs.ErrNotExist) {
		return err
	}
	if parent != dir {
		if err := MkdirAll(fs, parent); err != nil {
			return err
		}
	}
	if err := fs.MkdirAll(dir, dirMode); err != nil {
		return err
	}
	return SyncDir(fs, parent)
}

// SyncDir makes the names of the files in dir durable. It does nothing on a file system that cannot
// sync directories.
func SyncDir(fs FS, dir string) error {
	d, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(syncDir(d), d.Close())
}

func syncDir(d vfs.File) error {
	if err := d.Sync(); !oserr.Unsupported(err) {
		return err
	}
	return nil
}

// WriteFile atomically replaces the contents of a file: it writes a new file and renames it.
func WriteFile(fs FS, name string, b []byte) error {
	tmp := name + ".tmp"
	f, err := fs.Create(tmp, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := fs.Rename(tmp, name); err != nil {
		return err
	}
	return SyncDir(fs, fs.PathDir(name))
}

// Mark creates an empty file.
func Mark(fs FS, name string) error {
	f, err := fs.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), SyncDir(fs, fs.PathDir(name)))
}

// ReadFile returns the contents of a file of at most limit bytes, or fs.ErrNotExist if the file
// does not exist.
func ReadFile(fs FS, name string, limit int64) ([]byte, error) {
	f, err := fs.Open(name)
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(io.LimitReader(f, limit+1))
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	if int64(len(b)) > limit {
		return nil, fmt.Errorf("%w: %s is longer than %d bytes", kv.ErrCorrupt, name, limit)
	}
	return b, nil
}

// DefaultFS is a file system that passes its calls on to the operating system's.
type DefaultFS interface{ StandsForDefault() }

// MemoryFS is a file system that keeps all changes in memory.
type MemoryFS interface{ WritesToMemory() }
