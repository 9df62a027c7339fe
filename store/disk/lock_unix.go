//go:build linux || darwin || dragonfly || freebsd || netbsd || openbsd

package disk

import (
	"errors"
	"io"
	"os"
	"syscall"
)

// lockFile takes a lock that belongs to the open file. Pebble's lock belongs to the process. It
// does not exclude a second store in the same process, and it ends when the application closes any
// descriptor of the file, for example after copying the directory.
func lockFile(name string) (io.Closer, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if err = lockOpenFile(f.Fd()); err == nil {
		return fileLock{f}, nil
	}
	if errors.Is(err, syscall.EACCES) { // POSIX allows either number for a conflict
		err = syscall.EAGAIN
	}
	return nil, errors.Join(&os.PathError{Op: "lock", Path: name, Err: err}, f.Close())
}

type fileLock struct{ f *os.File }

// Close unlocks the file first. A child process shares the open file between fork and exec, and
// would keep the lock for that long.
func (l fileLock) Close() error {
	unlockOpenFile(l.f.Fd())
	return l.f.Close()
}
