package disk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/blob"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/kv"
)

// ForEngine wraps fs for the engine in dir. It works around the following problems in Pebble
// v2.1.7:
//
//   - Pebble syncs a new MANIFEST, but not its name, before it creates the marker that makes the
//     MANIFEST the live one (version_set.go:649). A crash may leave only the marker, and the engine
//     can then no longer be opened. ForEngine therefore syncs the directory before a marker is
//     created. The marker of the format version does not need that: it names no file, and Pebble
//     has just synced the directory (wal/standalone_manager.go:194, atomicfs/marker.go:227).
//
//   - Pebble panics if a directory cannot be synced (atomicfs/marker.go:231), even on its own
//     goroutines. ForEngine calls fatal instead, which must not return.
//
//   - Pebble panics if it cannot start a new write-ahead log, for example because the disk is full.
//     The process cannot recover from the panic, because Pebble then unlocks a mutex that is not
//     locked (db.go:2835). Errors that occur while creating a log are therefore passed to fatal.
//
//   - If Pebble cannot write the MANIFEST, it locks its mutex and calls Fatalf, which must not return
//     (version_set.go:671). Readers would wait for that mutex forever. These errors are therefore
//     passed to fatal before Pebble sees them.
//
//   - If Open fails to flush, Pebble retries forever (open.go:536). If Open fails after tables have
//     been created, Pebble closes files that its goroutines are still using for compactions or
//     statistics, which causes a panic (file_cache.go:517). Therefore, once the first table exists,
//     all write errors are passed to fatal until the opened function is called. If the listing that
//     follows these writes fails (open.go:609), it returns no names instead. Pebble only looks for
//     old MANIFEST and OPTIONS files in it, which the next Open deletes.
//
//   - If Pebble cannot finish a blob file, it closes the file twice, which causes a panic
//     (sstable/blob/blob.go:313). All errors that occur while writing these files are therefore
//     passed to fatal.
//
//   - Pebble also panics if a blob file is missing or its end is damaged (event.go:1338). Open
//     therefore checks the file first, and returns an error that does not cause the panic.
//
//   - If a compaction finds damaged data, Pebble keeps retrying it forever, without a pause
//     (compaction.go:2623). Once the damaged function has been called, each read from a table is
//     delayed by 10 ms. replkv does not call it, because it delays the retries instead.
//
//   - Pebble takes many seconds to report a large block whose checksum is wrong. Reads therefore
//     check such a block first; see package disk.
//
// As a result, pebble.Open may never return, in which case the directory stays locked until the
// process exits.
//
// Pebble's Close waits for compactions, which can take a long time. Once the closing function has
// been called, writing a table fails with ErrClosing.
//
// A failed engine stays open, and its directory may be replaced. Once failed is closed, an attempt to
// create or remove a file therefore calls fatal.
func ForEngine(fs FS, dir string, failed <-chan struct{}, fatal func(error)) (out FS, opened, damaged, closing func()) {
	e := &forEngine{FS: fs, dir: dir, failed: failed, fatal: fatal}
	if names, err := fs.List(dir); err == nil && slices.ContainsFunc(names, isTable) {
		e.tables.Store(true)
	}
	return e, func() { e.opened.Store(true) }, func() { e.damaged.Store(true) }, func() { e.closing.Store(true) }
}

// ErrClosing aborts the flushes and compactions that are in progress when an engine is closed.
var ErrClosing = errors.New("the engine is closing")

type forEngine struct {
	FS
	dir     string
	failed  <-chan struct{}
	fatal   func(error)
	tables  atomic.Bool // at least one table exists
	written atomic.Bool // Pebble has begun to create files
	opened  atomic.Bool
	damaged atomic.Bool
	closing atomic.Bool
	unread  unreadValues
}

const (
	markerPrefix       = "marker."
	formatMarkerPrefix = markerPrefix + "format-version."
)

func isTable(name string) bool {
	return strings.HasSuffix(name, ".sst") || strings.HasSuffix(name, ".blob")
}

// isValues reports whether name is that of a blob file, which holds values that are stored outside
// of the tables.
func isValues(name string) bool { return strings.HasSuffix(name, ".blob") }

func isLog(name string) bool { return strings.HasSuffix(name, ".log") }

// owns reports whether a file belongs to the engine, and not to a checkpoint.
func (e *forEngine) owns(name string) bool { return name == e.PathJoin(e.dir, e.PathBase(name)) }

// isManifest reports whether name is a MANIFEST or marker of the engine.
func (e *forEngine) isManifest(name string) bool {
	base := e.PathBase(name)
	return (strings.HasPrefix(base, "MANIFEST") || strings.HasPrefix(base, markerPrefix)) && e.owns(name)
}

// check passes a write error to fatal if Pebble cannot handle it.
func (e *forEngine) check(name string, err error) error {
	if err != nil && ((isLog(name) || e.isManifest(name)) && e.opened.Load() || e.tables.Load() && !e.opened.Load()) {
		e.fatal(err)
	}
	return err
}

func (e *forEngine) haltIfFailed() {
	select {
	case <-e.failed:
		e.fatal(ErrClosing)
	default:
	}
}

func (e *forEngine) List(dir string) ([]string, error) {
	names, err := e.FS.List(dir)
	if err != nil && e.written.Load() && e.tables.Load() && !e.opened.Load() { // the last one of Open; see ForEngine
		return nil, nil
	}
	return names, err
}

func (e *forEngine) Remove(name string) error {
	e.haltIfFailed()
	return e.FS.Remove(name)
}

func (e *forEngine) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	e.haltIfFailed()
	if !e.owns(name) {
		return e.createCopy(name, c)
	}
	e.written.Store(true)
	base := e.PathBase(name)
	if isTable(base) {
		e.tables.Store(true)
	}
	if strings.HasPrefix(base, markerPrefix) && !strings.HasPrefix(base, formatMarkerPrefix) {
		if err := SyncDir(e.FS, e.PathDir(name)); err != nil {
			return nil, e.check(name, err)
		}
	}
	f, err := e.FS.Create(name, c)
	if err != nil {
		if isTable(base) && c != flushCategory {
			restIfFull(err, &e.closing)
		}
		return nil, e.check(name, err)
	}
	if e.isManifest(name) {
		f = &engineFile{f, e, name}
	} else if !e.opened.Load() {
		f = &engineFile{f, e, ""}
	}
	switch {
	case isValues(base):
		if f.Fd() != vfs.InvalidFd { // a real file
			e.unread.created(name)
		}
		f = &valueFile{newBufferedFile(f), e.fatal}
	case isTable(base):
		counted := int32(0)
		if f.Fd() != vfs.InvalidFd { // in virtual time, the sleep of yield would never end during a write stall
			counted = 1
		}
		writing.Add(counted)
		f = &tableFile{File: newBufferedFile(f), counted: counted, closing: &e.closing, flush: c == flushCategory}
	}
	return f, nil
}

// Open opens a file for reading. If it is a blob file, Open first checks its end.
func (e *forEngine) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := e.FS.Open(name, opts...)
	if err == nil && isTable(name) {
		if slices.Contains(opts, vfs.RandomReadsOption) && f.Fd() != vfs.InvalidFd { // a real file that Pebble keeps open
			f = readers.adopt(f, func() (vfs.File, error) { return e.reopen(name) })
		}
		f = &readFile{File: f, fs: e, name: name, values: isValues(name)}
		if slices.Contains(opts, vfs.RandomReadsOption) || slices.Contains(opts, vfs.SequentialReadsOption) { // Pebble will read blocks
			f = WithBlockSums(f)
		}
	}
	if !isValues(name) {
		return f, named("open", name, err)
	}
	if err == nil {
		if err = checkValues(f); err != nil {
			f.Close()
		}
	}
	if errors.Is(err, fs.ErrNotExist) || pebble.IsCorruptionError(err) {
		err = fmt.Errorf("%w: blob file %s: %v", kv.ErrCorrupt, e.PathBase(name), err)
	}
	if err != nil {
		return nil, named("open", name, err)
	}
	return f, nil
}

// reopen opens a file again that the engine is using.
func (e *forEngine) reopen(name string) (vfs.File, error) {
	f, err := e.FS.Open(name, vfs.RandomReadsOption)
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%w: %s has vanished", kv.ErrCorrupt, name)
	}
	return f, err
}

// named adds a file's name to an error that lacks it.
func named(op, name string, err error) error {
	if err == nil || err == io.EOF {
		return err
	}
	if _, ok := errors.AsType[*fs.PathError](err); ok || errors.Is(err, kv.ErrCorrupt) {
		return err
	}
	return &fs.PathError{Op: op, Path: name, Err: err}
}

// readFile is a table or blob file that has been opened for reading.
type readFile struct {
	vfs.File
	fs     *forEngine
	name   string
	values bool
}

func (f *readFile) ReadAt(p []byte, at int64) (int, error) {
	if f.values {
		f.fs.unread.read.Store(true)
	}
	if f.fs.damaged.Load() {
		<-time.After(10 * time.Millisecond)
	}
	n, err := f.File.ReadAt(p, at)
	return n, named("read", f.name, err)
}

// checkValues reads the end of a blob file.
func checkValues(f vfs.File) error {
	r, err := sstable.NewSimpleReadable(f)
	if err == nil {
		_, err = blob.NewFileReader(context.Background(), r, blob.FileReaderOptions{})
	}
	return err
}

func (e *forEngine) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := e.FS.ReuseForWrite(old, name, c)
	return f, e.check(name, err)
}

func (e *forEngine) Rename(old, name string) error { return e.check(name, e.FS.Rename(old, name)) }

func (e *forEngine) OpenDir(name string) (vfs.File, error) {
	dir, err := e.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	if name != e.dir { // a checkpoint's directory, whose errors are handled by the code that creates checkpoints
		return &engineDir{dir, func(error) {}}, nil
	}
	return &engineDir{dir, e.fatal}, nil
}

// GetDiskUsage returns vfs.ErrUnsupported if the file system does not know its size. Pebble would
// report any other error after every flush, and take zeros for a full disk.
func (e *forEngine) GetDiskUsage(dir string) (vfs.DiskUsage, error) {
	du, err := e.FS.GetDiskUsage(dir)
	if err != nil || du.TotalBytes == 0 {
		return vfs.DiskUsage{}, vfs.ErrUnsupported
	}
	return du, nil
}

// Unwrap returns the wrapped file system.
func (e *forEngine) Unwrap() vfs.FS { return e.FS }

// valueFile is a blob file that is being written. Pebble must not see its errors.
type valueFile struct {
	vfs.File
	fatal func(error)
}

func (f *valueFile) check(err error) error {
	if err != nil {
		f.fatal(err)
	}
	return err
}

func (f *valueFile) Write(p []byte) (int, error) {
	n, err := f.File.Write(p)
	return n, f.check(err)
}

func (f *valueFile) Sync() error     { return f.check(f.File.Sync()) }
func (f *valueFile) SyncData() error { return f.check(f.File.SyncData()) }
func (f *valueFile) Close() error    { return f.check(f.File.Close()) }

type engineDir struct {
	vfs.File
	fatal func(error)
}

func (d *engineDir) Sync() error {
	err := syncDir(d.File)
	if err != nil {
		d.fatal(err)
	}
	return err
}

// engineFile is a MANIFEST, a marker, or a file that was created while Pebble opened the database.
type engineFile struct {
	vfs.File
	fs       *forEngine
	manifest string // name of a MANIFEST or marker, otherwise empty
}

func (f *engineFile) Write(p []byte) (int, error) {
	n, err := f.File.Write(p)
	return n, f.fs.check(f.manifest, err)
}

func (f *engineFile) Sync() error { return f.fs.check(f.manifest, f.File.Sync()) }

func (f *engineFile) SyncData() error { return f.fs.check(f.manifest, f.File.SyncData()) }

func (f *engineFile) SyncTo(n int64) (bool, error) {
	full, err := f.File.SyncTo(n)
	return full, f.fs.check(f.manifest, err)
}
