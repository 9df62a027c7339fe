package disk

import (
	"bufio"
	"cmp"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/store/internal/oserr"
)

// bufferedFile combines writes. Pebble writes 4 KiB at a time, which takes five times as much CPU
// time, and twice as long to sync. The buffer only has to make system calls rare, so its size is fixed.
type bufferedFile struct {
	vfs.File
	w *bufio.Writer
}

func newBufferedFile(f vfs.File) *bufferedFile {
	return &bufferedFile{f, bufio.NewWriterSize(f, 128<<10)}
}

func (f *bufferedFile) Write(p []byte) (int, error) { return f.w.Write(p) }
func (f *bufferedFile) Sync() error                 { return cmp.Or(f.w.Flush(), f.File.Sync()) }
func (f *bufferedFile) SyncData() error             { return cmp.Or(f.w.Flush(), f.File.SyncData()) }

// tableFile is a table that is being written by a flush or a compaction.
type tableFile struct {
	vfs.File
	counted int32        // what it has added to writing
	closing *atomic.Bool // set when the engine is being closed
	flush   bool
}

// flushCategory is Pebble's category for writes made by a flush.
const flushCategory = "pebble-memtable-flush"

// Write writes a block.
func (f *tableFile) Write(p []byte) (int, error) {
	if f.closing.Load() {
		return 0, ErrClosing
	}
	n, err := f.File.Write(p)
	f.rest(err)
	return n, err
}

func (f *tableFile) SyncData() error {
	err := f.File.SyncData()
	f.rest(err)
	return err
}

func (f *tableFile) rest(err error) {
	if !f.flush {
		restIfFull(err, f.closing)
	}
}

// restIfFull waits after a compaction has filled the disk, so that Pebble does not retry it immediately.
func restIfFull(err error, closing *atomic.Bool) {
	if !oserr.DiskFull(err) {
		return
	}
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(time.Second); time.Now().Before(end) && !closing.Load(); {
		<-tick.C
	}
}

func (f *tableFile) Close() error {
	writing.Add(-f.counted)
	return f.File.Close()
}
