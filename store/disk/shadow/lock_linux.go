package shadow

import (
	"errors"

	"golang.org/x/sys/unix"
)

// share takes the shared form of the lock that package disk takes for a store.
func share(fd uintptr) error {
	err := unix.FcntlFlock(fd, unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK})
	if errors.Is(err, unix.EINVAL) { // a store in such a sandbox uses flock, too
		return unix.Flock(int(fd), unix.LOCK_SH|unix.LOCK_NB)
	}
	return err
}

func unshare(fd uintptr) {
	_ = unix.FcntlFlock(fd, unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_UNLCK})
	_ = unix.Flock(int(fd), unix.LOCK_UN)
}
