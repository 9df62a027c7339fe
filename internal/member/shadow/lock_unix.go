//go:build linux || darwin || dragonfly || freebsd || netbsd || openbsd

package shadow

import (
	"errors"
	"io"
	"os"
	"syscall"
)

// Lock takes a lock that conflicts only with a store's. It needs no right to write, and belongs to the process.
func (sharing) Lock(name string) (io.Closer, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	if err = syscall.FcntlFlock(f.Fd(), syscall.F_SETLK, &syscall.Flock_t{Type: syscall.F_RDLCK}); err == nil {
		return f, nil
	}
	if errors.Is(err, syscall.EACCES) { // POSIX allows either number for a conflict
		err = syscall.EAGAIN
	}
	return nil, errors.Join(&os.PathError{Op: "lock", Path: name, Err: err}, f.Close())
}
