//go:build !(linux || darwin || dragonfly || freebsd || netbsd || openbsd)

package disk

import (
	"errors"
	"io"
	"os"
	"runtime"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// errSharingViolation is what Windows returns for a file that is open without sharing.
const errSharingViolation = syscall.Errno(32)

// lockFile takes Pebble's lock. On Windows, it opens the file without sharing, which excludes every
// other handle.
func lockFile(name string) (io.Closer, error) {
	l, err := vfs.Default.Lock(name)
	if runtime.GOOS == "windows" && errors.Is(err, errSharingViolation) {
		return nil, &os.PathError{Op: "lock", Path: name, Err: syscall.EAGAIN}
	}
	return l, err
}
