//go:build unix

package pinned

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

func TestMoveDuringOpen(t *testing.T) {
	for name, open := range map[string]func(fs *FS, path string) (vfs.File, error){
		"Create":        func(fs *FS, path string) (vfs.File, error) { return fs.Create(path, "") },
		"OpenReadWrite": func(fs *FS, path string) (vfs.File, error) { return fs.OpenReadWrite(path, "") },
		"ReuseForWrite": func(fs *FS, path string) (vfs.File, error) { return fs.ReuseForWrite(path, path+"2", "") },
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "data")
			path := filepath.Join(dir, "file")
			var reported error
			fs := New(func(err error) { reported = err })
			if err := errors.Join(os.Mkdir(dir, 0o700), fs.Pin(dir)); err != nil {
				t.Fatal(err)
			}
			defer fs.Release()
			fs.FS = errorfs.Wrap(fs.FS, errorfs.InjectorFunc(func(errorfs.Op) error {
				return errors.Join(os.Rename(dir, dir+".old"), os.Mkdir(dir, 0o700), os.WriteFile(path, nil, 0o600))
			}))
			if file, err := open(fs, path); file != nil || err == nil || err != reported {
				t.Errorf("got the file %v and the error %v; reported %v", file, err, reported)
			}
		})
	}
}

// The call would otherwise fail with "no such file or directory", and the store would stop with
// that error.
func TestMoveDuringFailedCall(t *testing.T) {
	for name, call := range map[string]func(fs *FS, path string) error{
		"Create":  func(fs *FS, path string) error { _, err := fs.Create(path, ""); return err },
		"Open":    func(fs *FS, path string) error { _, err := fs.Open(path); return err },
		"OpenDir": func(fs *FS, path string) error { _, err := fs.OpenDir(filepath.Dir(path)); return err },
		"Stat":    func(fs *FS, path string) error { _, err := fs.Stat(path); return err },
		"List":    func(fs *FS, path string) error { _, err := fs.List(filepath.Dir(path)); return err },
		"Rename":  func(fs *FS, path string) error { return fs.Rename(path, path+"2") },
		"Remove":  func(fs *FS, path string) error { return fs.Remove(path) },
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "data")
			path := filepath.Join(dir, "file")
			var reported error
			fs := New(func(err error) { reported = err })
			if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(path, nil, 0o600), fs.Pin(dir)); err != nil {
				t.Fatal(err)
			}
			defer fs.Release()
			if _, err := fs.Stat(path + "-missing"); !errors.Is(err, os.ErrNotExist) || reported != nil {
				t.Fatalf("before the move, a missing file gave %v; reported %v", err, reported)
			}
			fs.FS = errorfs.Wrap(fs.FS, errorfs.InjectorFunc(func(errorfs.Op) error { return os.Rename(dir, dir+".old") }))
			if err := call(fs, path); err == nil || err != reported {
				t.Errorf("got the error %v; reported %v", err, reported)
			}
		})
	}
}
