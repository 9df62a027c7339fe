package disk

import (
	"errors"
	"runtime"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/store/internal/oserr"
)

// Occupy creates a file that reserves n bytes of disk space.
func Occupy(fs FS, name string, n int64) error { return occupy(fs, name, n, runtime.GOOS) }

func occupy(fs FS, name string, n int64, goos string) error {
	f, err := fs.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	// Except on Linux, Pebble's Preallocate reports success for a file of the operating system, but
	// does nothing.
	ignored := goos != "linux" && f.Fd() != vfs.InvalidFd
	if err = f.Preallocate(0, n); (err == nil && ignored) || oserr.Unsupported(err) {
		err = fill(f, n)
	}
	return errors.Join(err, f.Close())
}

// fill appends zeros to f until it has n bytes.
func fill(f vfs.File, n int64) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	zeros := make([]byte, 1<<20) // for one write
	for at := info.Size(); at < n; at += int64(len(zeros)) {
		if _, err := f.WriteAt(zeros[:min(int64(len(zeros)), n-at)], at); err != nil {
			return err
		}
	}
	return f.Sync()
}
