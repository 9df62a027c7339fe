package disk

import (
	"container/list"
	"io/fs"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/internal/base/rlimit"
)

// This file limits the descriptors that all engines of a process hold for reading. Pebble's own
// limit is fixed for each engine, and for Pebble to open a table again costs several reads. So
// Pebble keeps its readers, and only their descriptors are closed.

// maxReaders caps the descriptors under a high limit. More would save little: one open and one
// close for a read.
const maxReaders = 8192

// readerLimit leaves three quarters of the process's descriptors to the application and the
// network.
func readerLimit() int { return min(rlimit.OpenFiles()/4, maxReaders) }

// readerPool closes the files that have been idle for longest.
type readerPool struct {
	limit func() int

	mu    sync.Mutex // guards the fields below, and those of all files; never held during a file operation
	files list.List  // the *pooledFile values that have a descriptor, most recently used first
}

var readers = readerPool{limit: readerLimit}

// pooledFile is a table or value file that is opened again when it is needed. It supports what
// Pebble does with such a file: ReadAt, Prefetch, Stat and Close.
type pooledFile struct {
	vfs.File // as it was opened first
	pool     *readerPool
	reopen   func() (vfs.File, error)

	file   vfs.File // nil while there is no descriptor
	users  int
	place  *list.Element // in files; nil if file is
	closed bool
}

// adopt takes over an open file.
func (p *readerPool) adopt(file vfs.File, reopen func() (vfs.File, error)) *pooledFile {
	f := &pooledFile{File: file, pool: p, reopen: reopen, users: 1}
	f.install(file)
	f.release()
	return f
}

// install gives f, which the caller uses, a descriptor unless it has one by now. It makes room for
// it.
func (f *pooledFile) install(file vfs.File) vfs.File {
	p, limit := f.pool, f.pool.limit()
	var surplus []vfs.File
	p.mu.Lock()
	if f.file == nil {
		f.file, f.place = file, p.files.PushFront(f)
	} else {
		surplus, file = append(surplus, file), f.file
	}
	for e := p.files.Back(); e != nil && p.files.Len() > limit; {
		old := e.Value.(*pooledFile)
		e = e.Prev()
		if old.users == 0 {
			surplus = append(surplus, old.dropLocked())
		}
	}
	p.mu.Unlock()
	for _, s := range surplus {
		s.Close() // nothing was written to it
	}
	return file
}

// dropLocked takes the descriptor from f. The caller must close it.
func (f *pooledFile) dropLocked() vfs.File {
	file := f.file
	f.pool.files.Remove(f.place)
	f.file, f.place = nil, nil
	return file
}

// acquire returns the open file. The caller must call release, even after an error.
func (f *pooledFile) acquire() (vfs.File, error) {
	f.pool.mu.Lock()
	f.users++
	file, closed := f.file, f.closed
	if file != nil {
		f.pool.files.MoveToFront(f.place)
	}
	f.pool.mu.Unlock()
	switch {
	case closed:
		return nil, fs.ErrClosed
	case file != nil:
		return file, nil
	}
	file, err := f.reopen()
	if err != nil {
		return nil, err
	}
	return f.install(file), nil
}

func (f *pooledFile) release() {
	f.pool.mu.Lock()
	defer f.pool.mu.Unlock()
	f.users--
}

func (f *pooledFile) ReadAt(p []byte, at int64) (int, error) {
	file, err := f.acquire()
	defer f.release()
	if err != nil {
		return 0, err
	}
	return file.ReadAt(p, at)
}

func (f *pooledFile) Prefetch(at, n int64) error {
	file, err := f.acquire()
	defer f.release()
	if err != nil {
		return err
	}
	return file.Prefetch(at, n)
}

func (f *pooledFile) Stat() (vfs.FileInfo, error) {
	file, err := f.acquire()
	defer f.release()
	if err != nil {
		return nil, err
	}
	return file.Stat()
}

// Close must not overlap with other calls.
func (f *pooledFile) Close() error {
	var file vfs.File
	f.pool.mu.Lock()
	f.closed = true
	if f.file != nil {
		file = f.dropLocked()
	}
	f.pool.mu.Unlock()
	if file == nil {
		return nil
	}
	return file.Close()
}
