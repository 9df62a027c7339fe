package disk

import (
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// idlePreallocationFS has files like those of Pebble on macOS and Windows.
type idlePreallocationFS struct{ FS }

type idlePreallocationFile struct{ vfs.File }

func (idlePreallocationFile) Preallocate(_, _ int64) error { return nil }

func (fs idlePreallocationFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.OpenReadWrite(name, c, opts...)
	return idlePreallocationFile{f}, err
}

func TestOccupyWritesWherePreallocationDoesNothing(t *testing.T) {
	for _, c := range []struct {
		goos   string
		fs     FS
		writes bool
	}{
		{"darwin", Default, true},
		{"windows", Default, true},
		{"linux", Default, false},
		{"darwin", vfs.NewMem(), false},
	} {
		dir := t.TempDir()
		if err := c.fs.MkdirAll(dir, dirMode); err != nil {
			t.Fatal(err)
		}
		name := filepath.Join(dir, "ballast")
		for _, n := range []int64{1000, 1<<20 + 5000} {
			if err := occupy(idlePreallocationFS{c.fs}, name, n, c.goos); err != nil {
				t.Fatal(err)
			}
			info, err := c.fs.Stat(name)
			if err != nil {
				t.Fatal(err)
			}
			var want int64
			if c.writes {
				want = n
			}
			if info.Size() != want {
				t.Errorf("%s, %T: the file for %d bytes has the size %d, want %d", c.goos, c.fs, n, info.Size(), want)
			}
		}
	}
}
