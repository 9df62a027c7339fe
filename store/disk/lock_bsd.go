//go:build darwin || dragonfly || freebsd || netbsd || openbsd

package disk

import "golang.org/x/sys/unix"

// lockOpenFile uses flock. On these systems, it conflicts with the process-wide fcntl lock that
// Pebble and the releases of format 0 and 1 take.
func lockOpenFile(fd uintptr) error { return unix.Flock(int(fd), unix.LOCK_EX|unix.LOCK_NB) }

func unlockOpenFile(fd uintptr) { _ = unix.Flock(int(fd), unix.LOCK_UN) }
