package cluster_test

import (
	"io"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/store/disk"
)

// winFS is a file system with the rules of Windows. Paths are joined with backslashes. An open file
// cannot be renamed, replaced or removed, and neither can a directory that contains one. Any
// attempt fails the test, because the caller may ignore the error.
type winFS struct {
	disk.FS
	t testing.TB

	mu   sync.Mutex
	open map[string]int // by path with slashes
}

func newWinFS(t testing.TB, fs disk.FS) *winFS { return &winFS{FS: fs, t: t, open: map[string]int{}} }

// errSharingViolation is ERROR_SHARING_VIOLATION.
const errSharingViolation = syscall.Errno(32)

func slashes(p string) string     { return strings.ReplaceAll(p, `\`, "/") }
func backslashes(p string) string { return strings.ReplaceAll(p, "/", `\`) }

func (w *winFS) count(name string, n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.open[slashes(name)] += n; w.open[slashes(name)] == 0 {
		delete(w.open, slashes(name))
	}
}

// unused returns an error if any of the files, or a file below them, is open.
func (w *winFS) unused(op string, names ...string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, name := range names {
		for open := range w.open {
			if strings.HasPrefix(open+"/", slashes(name)+"/") {
				w.t.Errorf("%s %s while %s is open", op, name, open)
				return &os.PathError{Op: op, Path: name, Err: errSharingViolation}
			}
		}
	}
	return nil
}

type winFile struct {
	vfs.File
	closed func()
}

func (f winFile) Close() error {
	defer f.closed()
	return f.File.Close()
}

func (w *winFS) track(name string, open func(string) (vfs.File, error)) (vfs.File, error) {
	f, err := open(slashes(name))
	if err != nil {
		return nil, err
	}
	w.count(name, 1)
	return winFile{f, sync.OnceFunc(func() { w.count(name, -1) })}, nil
}

func (w *winFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if err := w.unused("replace", name); err != nil {
		return nil, err
	}
	return w.track(name, func(p string) (vfs.File, error) { return w.FS.Create(p, c) })
}

func (w *winFS) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	return w.track(name, func(p string) (vfs.File, error) { return w.FS.Open(p, o...) })
}

func (w *winFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	return w.track(name, func(p string) (vfs.File, error) { return w.FS.OpenReadWrite(p, c, o...) })
}

func (w *winFS) OpenDir(name string) (vfs.File, error) { return w.track(name, w.FS.OpenDir) }

func (w *winFS) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if err := w.Rename(old, name); err != nil {
		return nil, err
	}
	return w.OpenReadWrite(name, c)
}

func (w *winFS) Rename(old, name string) error {
	if err := w.unused("rename", old, name); err != nil {
		return err
	}
	return w.FS.Rename(slashes(old), slashes(name))
}

func (w *winFS) Remove(name string) error {
	if err := w.unused("remove", name); err != nil {
		return err
	}
	return w.FS.Remove(slashes(name))
}

func (w *winFS) RemoveAll(name string) error {
	if err := w.unused("remove", name); err != nil {
		return err
	}
	return w.FS.RemoveAll(slashes(name))
}

// Link fails, as it does in disk.Default on Windows.
func (w *winFS) Link(old, name string) error {
	return &os.LinkError{Op: "link", Old: old, New: name, Err: syscall.ENOTSUP}
}

func (w *winFS) MkdirAll(dir string, m os.FileMode) error { return w.FS.MkdirAll(slashes(dir), m) }
func (w *winFS) Lock(name string) (io.Closer, error)      { return w.FS.Lock(slashes(name)) }
func (w *winFS) List(dir string) ([]string, error)        { return w.FS.List(slashes(dir)) }
func (w *winFS) Stat(name string) (vfs.FileInfo, error)   { return w.FS.Stat(slashes(name)) }
func (w *winFS) PathBase(p string) string                 { return w.FS.PathBase(slashes(p)) }
func (w *winFS) PathDir(p string) string                  { return backslashes(w.FS.PathDir(slashes(p))) }
func (w *winFS) Unwrap() vfs.FS                           { return w.FS }

func (w *winFS) PathJoin(elem ...string) string {
	return backslashes(w.FS.PathJoin(slashes(strings.Join(elem, "/"))))
}
