package disk

import (
	"errors"
	iofs "io/fs"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Only the owner has access to new files and directories. Windows ignores these modes.
const (
	fileMode = 0o600
	dirMode  = 0o700
)

// privateFS is the operating system's file system with these modes. Pebble's would leave them to
// the umask. Changing the mode afterwards would be too late, because another user could already
// have opened the file.
type privateFS struct{ vfs.FS }

// Create replaces an existing file instead of truncating it, because it may have other hard links.
func (f privateFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	err := createEmpty(name)
	if errors.Is(err, iofs.ErrExist) {
		if err = os.Remove(name); err == nil {
			err = createEmpty(name)
		}
	}
	if err != nil {
		return nil, err
	}
	return f.FS.OpenReadWrite(name, c)
}

func (f privateFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	if err := createEmpty(name); err != nil && !errors.Is(err, iofs.ErrExist) {
		return nil, err
	}
	return f.FS.OpenReadWrite(name, c, opts...)
}

func (f privateFS) MkdirAll(dir string, _ os.FileMode) error { return f.FS.MkdirAll(dir, dirMode) }

// Unwrap returns the wrapped file system.
func (f privateFS) Unwrap() vfs.FS { return f.FS }

func createEmpty(name string) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, fileMode)
	if err != nil {
		return err
	}
	return f.Close()
}
