//go:build darwin || dragonfly || freebsd || netbsd || openbsd

package shadow

import "golang.org/x/sys/unix"

// share takes the shared form of the lock that package disk takes for a store.
func share(fd uintptr) error { return unix.Flock(int(fd), unix.LOCK_SH|unix.LOCK_NB) }

func unshare(fd uintptr) { _ = unix.Flock(int(fd), unix.LOCK_UN) }
