package engine

import (
	"errors"
	iofs "io/fs"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// meter is a file system that keeps track of the size of the files in an engine's directory.
// Pebble's own total omits the blob files that existed before Open and those that only readers
// still need. It also includes files for a while after they have been deleted.
type meter struct {
	vfs.FS
	dir   string
	total atomic.Int64

	mu    sync.Mutex
	sizes map[string]int64 // by path; guarded by mu
}

// SetFileSize records the size of a file that the engine's owner keeps in its directory. It is 0 if
// there is no such file.
func (e *Engine) SetFileSize(path string, size int64) {
	e.files.drop(path)
	if size > 0 {
		e.files.add(path, size)
	}
}

// newMeter returns a meter that starts with the files that are already in dir.
func newMeter(fs vfs.FS, dir string) (*meter, error) {
	m := &meter{FS: fs, dir: dir, sizes: map[string]int64{}}
	names, err := fs.List(dir)
	if err != nil && !errors.Is(err, iofs.ErrNotExist) {
		return nil, err
	}
	for _, n := range names {
		name := fs.PathJoin(dir, n)
		info, err := fs.Stat(name)
		if err != nil {
			return nil, err
		}
		m.add(name, info.Size())
	}
	return m, nil
}

func (m *meter) add(name string, n int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sizes[name] += n
	m.total.Add(n)
}

// size returns the size of a file in the engine's directory, or 0 if there is none.
func (m *meter) size(base string) int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.sizes[m.PathJoin(m.dir, base)]
}

// drop stops counting a file, and returns its size.
func (m *meter) drop(name string) int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.sizes[name]
	delete(m.sizes, name)
	m.total.Add(-n)
	return n
}

func (m *meter) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := m.FS.Create(name, c)
	if err != nil || name != m.PathJoin(m.dir, m.PathBase(name)) { // the files of checkpoints do not count
		return f, err
	}
	m.drop(name)
	return &meteredFile{f, m, name}, nil
}

func (m *meter) Remove(name string) error {
	err := m.FS.Remove(name)
	if err == nil || errors.Is(err, iofs.ErrNotExist) {
		m.drop(name)
	}
	return err
}

func (m *meter) Rename(old, name string) error {
	err := m.FS.Rename(old, name)
	if err == nil {
		m.drop(name)
		m.add(name, m.drop(old))
	}
	return err
}

// ReuseForWrite starts an empty file, because Pebble only reuses write-ahead logs, which have no
// entries here.
func (m *meter) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if err := m.Remove(old); err != nil {
		return nil, err
	}
	return m.Create(name, c)
}

// Unwrap returns the wrapped file system.
func (m *meter) Unwrap() vfs.FS { return m.FS }

// meteredFile is a new file. Pebble only appends to its files.
type meteredFile struct {
	vfs.File
	meter *meter
	name  string
}

func (f *meteredFile) Write(p []byte) (int, error) {
	n, err := f.File.Write(p)
	f.meter.add(f.name, int64(n))
	return n, err
}
