//go:build linux || darwin || dragonfly || freebsd || netbsd || openbsd

package main

import (
	"syscall"
	"unsafe"
)

// tty is a descriptor of the controlling terminal, or -1 if there is none. It stays open until the
// process exits.
type tty int

func openTTY() tty {
	fd, err := syscall.Open("/dev/tty", syscall.O_RDWR|syscall.O_CLOEXEC|syscall.O_NONBLOCK, 0)
	if err != nil {
		return -1
	}
	return tty(fd)
}

func ownGroup() group { return group(syscall.Getpgrp()) }

func (t tty) exists() bool { return t >= 0 }

// belongsTo reports whether g is in the foreground.
func (t tty) belongsTo(g group) bool {
	var id int32
	return t.ioctl(syscall.TIOCGPGRP, &id) && group(id) == g
}

func (t tty) giveTo(g group) { t.ioctl(syscall.TIOCSPGRP, new(int32(g))) }

func (t tty) ioctl(request uintptr, id *int32) bool {
	_, _, errno := syscall.Syscall(syscall.SYS_IOCTL, uintptr(t), request, uintptr(unsafe.Pointer(id)))
	return errno == 0
}
