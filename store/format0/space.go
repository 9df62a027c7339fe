package format0

import (
	"fmt"
	"syscall"

	"github.com/replkv/replkv/store/disk"
)

// slack is the space that a conversion needs in addition to the data, for example for the unused
// end of a log file.
const slack = 32 << 20

// StateSpace returns how much free space it takes to convert the engine in dir. The new state
// contains each key twice, and its changes are sorted on disk before they are written.
func StateSpace(fs disk.FS, dir string) (uint64, error) {
	n, err := size(fs, dir)
	return 3 * n, err
}

// LogSpace returns how much free space it takes to convert the log in dir.
func LogSpace(fs disk.FS, dir string) (uint64, error) { return size(fs, dir) }

func size(fs disk.FS, dir string) (n uint64, err error) {
	names, err := fs.List(dir)
	if err != nil {
		return 0, err
	}
	for _, name := range names {
		info, err := fs.Stat(fs.PathJoin(dir, name))
		if err != nil {
			return 0, err
		}
		n += uint64(info.Size())
	}
	return n, nil
}

// CheckSpace returns an error that wraps syscall.ENOSPC unless the file system of dir has space for
// a conversion that needs n bytes. A file system that does not know its size always has space.
func CheckSpace(fs disk.FS, dir string, n uint64) error {
	du, err := fs.GetDiskUsage(dir)
	n += slack
	if err == nil && du.TotalBytes > 0 && du.AvailBytes < n {
		return fmt.Errorf("%w: the conversion from format 0 needs %d bytes, but only %d are free in %s; free some space, or keep using the release that wrote the data",
			syscall.ENOSPC, n, du.AvailBytes, dir)
	}
	return nil
}
