package engine

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// manifestSums is a file system that remembers a checksum of what an engine has written to its
// manifest and its options. Pebble writes both anew in Open, and does not read them until the next
// one. It could not tell a damaged end of the manifest from a write in progress, and the options
// have no checksum.
type manifestSums struct {
	vfs.FS
	dir string

	mu    sync.Mutex
	files map[string]written // by path; guarded by mu
}

// written describes the beginning of a file.
type written struct {
	size int64
	sum  uint32
}

func (w *manifestSums) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := w.FS.Create(name, c)
	base := w.PathBase(name)
	if err != nil || name != w.PathJoin(w.dir, base) || (!strings.HasPrefix(base, "MANIFEST") && !strings.HasSuffix(base, ".dbtmp")) {
		return f, err
	}
	return &checksummedFile{File: f, w: w, name: name}, nil
}

// Rename follows the options from their temporary name.
func (w *manifestSums) Rename(old, name string) error {
	file, known := w.forget(old)
	err := w.FS.Rename(old, name)
	if known && err == nil {
		w.note(name, file)
	}
	return err
}

func (w *manifestSums) Remove(name string) error {
	w.forget(name)
	return w.FS.Remove(name)
}

// Unwrap returns the wrapped file system.
func (w *manifestSums) Unwrap() vfs.FS { return w.FS }

func (w *manifestSums) note(name string, file written) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.files[name] = file
}

func (w *manifestSums) forget(name string) (written, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	file, known := w.files[name]
	delete(w.files, name)
	return file, known
}

func (w *manifestSums) known() map[string]written {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.files)
}

// verify returns kv.ErrCorrupt if a file no longer begins with what was written.
func (w *manifestSums) verify() error {
	files := w.known()
	for _, name := range slices.Sorted(maps.Keys(files)) {
		err := w.verifyFile(name, files[name])
		if _, needed := w.known()[name]; err != nil && needed {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

func (w *manifestSums) verifyFile(name string, want written) error {
	f, err := disk.OpenUncached(w.FS, name)
	if err != nil {
		return disk.OpenError(err)
	}
	h := crc32.New(castagnoli)
	_, err = io.Copy(h, io.LimitReader(f, want.size))
	if err = errors.Join(err, f.Close()); err == nil && h.Sum32() != want.sum {
		err = fmt.Errorf("%w: the file has changed since it was written", kv.ErrCorrupt)
	}
	return err
}

type checksummedFile struct {
	vfs.File
	w       *manifestSums
	name    string
	written written
}

func (f *checksummedFile) Write(p []byte) (int, error) {
	sum := crc32.Update(f.written.sum, castagnoli, p) // first, because some files modify the buffers that they write
	n, err := f.File.Write(p)
	if err == nil {
		f.written = written{f.written.size + int64(n), sum}
		f.w.note(f.name, f.written)
	}
	return n, err
}
