//go:build !windows

package oserr

import "syscall"

var (
	diskFull      = []syscall.Errno{syscall.ENOSPC, syscall.EDQUOT}
	noDescriptors = []syscall.Errno{syscall.EMFILE, syscall.ENFILE}
	noMemory      = []syscall.Errno{syscall.ENOMEM}
	locked        = []syscall.Errno{syscall.EAGAIN}
	invalid       = []syscall.Errno{syscall.EINVAL, syscall.EBADF}
)
