package disk

import (
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"syscall"

	"github.com/replkv/replkv/kv"
)

// Lock locks a store's directory, or returns kv.ErrDirLocked if it is already locked. On
// the operating system's file system, it also reserves file descriptors, which are released when
// the lock is closed.
func Lock(fs FS, dir string) (io.Closer, error) {
	l, err := fs.Lock(fs.PathJoin(dir, "LOCK"))
	if err == nil && isDefault(fs) {
		spares.grow(spareFiles)
		l = spareLock{l}
	}
	if err == nil {
		return l, nil
	}
	if errors.Is(err, iofs.ErrPermission) || errors.Is(err, iofs.ErrNotExist) {
		return nil, err
	}
	if errno, ok := errors.AsType[syscall.Errno](err); ok && errno != syscall.EAGAIN && errno != syscall.EACCES {
		return nil, err // some other error, such as an I/O error; no other process holds the lock
	}
	return nil, fmt.Errorf("%w: %s: %w", kv.ErrDirLocked, dir, err)
}

// Lock returns an error that matches syscall.EAGAIN if the file is already locked.
func (osFS) Lock(name string) (io.Closer, error) {
	return whenFree(func() (io.Closer, error) { return lockFile(name) })
}

// spareLock is the lock on an open store's directory. Closing it also releases the store's reserve.
type spareLock struct{ io.Closer }

func (l spareLock) Close() error {
	spares.grow(-spareFiles)
	return l.Closer.Close()
}
