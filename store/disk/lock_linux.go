package disk

import (
	"errors"

	"golang.org/x/sys/unix"
)

// lockOpenFile takes an open file description lock. Unlike flock on Linux, it conflicts with the
// process-wide fcntl lock that Pebble and the releases of format 0 and 1 take.
func lockOpenFile(fd uintptr) error {
	err := unix.FcntlFlock(fd, unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK})
	if !errors.Is(err, unix.EINVAL) {
		return err
	}
	// Some sandboxes lack these locks, and need one lock for each of the two jobs.
	if err := unix.Flock(int(fd), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return err
	}
	return unix.FcntlFlock(fd, unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK})
}

func unlockOpenFile(fd uintptr) {
	_ = unix.FcntlFlock(fd, unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_UNLCK})
	_ = unix.Flock(int(fd), unix.LOCK_UN)
}
