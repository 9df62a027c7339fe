package disk

import (
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// CountSyncs returns a file system that adds to n whenever a directory or a new file has been
// synced. That tells a slow disk from one that hangs. Counting writes would not show progress,
// because a failing flush writes again each time it is retried.
func CountSyncs(fs FS, n *atomic.Int64) FS { return countingFS{fs, n} }

type countingFS struct {
	FS
	syncs *atomic.Int64
}

// Unwrap returns the wrapped file system.
func (c countingFS) Unwrap() FS { return c.FS }

func (c countingFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return c.counted(c.FS.Create(name, category))
}

func (c countingFS) OpenDir(name string) (vfs.File, error) { return c.counted(c.FS.OpenDir(name)) }

func (c countingFS) counted(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return countingFile{f, c.syncs}, nil
}

type countingFile struct {
	vfs.File
	syncs *atomic.Int64
}

func (f countingFile) Sync() error     { return f.count(f.File.Sync()) }
func (f countingFile) SyncData() error { return f.count(f.File.SyncData()) }

func (f countingFile) SyncTo(length int64) (full bool, err error) {
	full, err = f.File.SyncTo(length)
	return full, f.count(err)
}

func (f countingFile) count(err error) error {
	if err == nil {
		f.syncs.Add(1)
	}
	return err
}
