//go:build linux || darwin || dragonfly || freebsd || netbsd || openbsd

package shadow

import (
	"errors"
	"io"
	"os"
	"syscall"
)

// Lock takes a lock that conflicts only with a store's. It needs no right to write, and belongs to
// the open file, so each reader has its own.
func (sharing) Lock(name string) (io.Closer, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	if err = share(f.Fd()); err == nil {
		return sharedLock{f}, nil
	}
	if errors.Is(err, syscall.EACCES) { // POSIX allows either number for a conflict
		err = syscall.EAGAIN
	}
	return nil, errors.Join(&os.PathError{Op: "lock", Path: name, Err: err}, f.Close())
}

type sharedLock struct{ f *os.File }

// Close unlocks the file first, because a child process shares the open file between fork and exec.
func (l sharedLock) Close() error {
	unshare(l.f.Fd())
	return l.f.Close()
}
