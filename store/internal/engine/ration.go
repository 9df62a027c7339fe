package engine

import (
	"errors"
	"strings"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// This file keeps compactions from filling the disk. A compaction that fails loses nothing, but a
// flush or a write to the log that fails stops the member.
//
// A compaction asks for space as it writes, because Pebble does not report its size in advance.

// ErrNoSpace ends a compaction. Pebble deletes its output, and tries again later.
var ErrNoSpace = errors.New("the rest of the disk is reserved for the log and for flushes")

// Unflushed returns about how many bytes have been committed, and are not in a file yet.
func (e *Engine) Unflushed() int64 {
	return max(0, e.unflushed.committed.Load()-e.unflushed.flushed.Load())
}

// unflushed counts bytes since Open. Pebble runs one flush at a time.
type unflushed struct{ committed, flushing, flushed atomic.Int64 }

func (u *unflushed) began() { u.flushing.Store(u.committed.Load()) }
func (u *unflushed) ended() { u.flushed.Store(u.flushing.Load()) }

// rationedFS fails the writes of compactions for which there is no space.
type rationedFS struct {
	vfs.FS
	freeBytes func() int64
	ration    atomic.Int64 // what may be written before freeBytes is called again
}

// compactionCategory is Pebble's category for writes made by a compaction.
const compactionCategory = "pebble-compaction"

// largestRation makes it cheap to ask the disk, and still notices other writers in time.
const largestRation = 4 << 20

func (r *rationedFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := r.FS.Create(name, c)
	if err != nil || c != compactionCategory || !strings.HasSuffix(name, ".sst") { // Pebble cannot handle an error in a blob file
		return f, err
	}
	return &rationedFile{f, r}, nil
}

// Unwrap returns the wrapped file system.
func (r *rationedFS) Unwrap() vfs.FS { return r.FS }

func (r *rationedFS) take(bytes int64) error {
	if r.ration.Add(-bytes) >= 0 {
		return nil
	}
	left := r.freeBytes() - bytes
	if left < 0 {
		return ErrNoSpace
	}
	r.ration.Store(min(left/8, largestRation))
	return nil
}

type rationedFile struct {
	vfs.File
	fs *rationedFS
}

func (f *rationedFile) Write(p []byte) (int, error) {
	if err := f.fs.take(int64(len(p))); err != nil {
		return 0, err
	}
	return f.File.Write(p)
}
