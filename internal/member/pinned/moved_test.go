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
