package oserr

import (
	"syscall"

	"golang.org/x/sys/windows"
)

// The lists include package syscall's constants, because file systems written in Go may return them.
var (
	diskFull      = []syscall.Errno{windows.ERROR_DISK_FULL, windows.ERROR_HANDLE_DISK_FULL, windows.ERROR_DISK_QUOTA_EXCEEDED, syscall.ENOSPC, syscall.EDQUOT}
	noDescriptors = []syscall.Errno{windows.ERROR_TOO_MANY_OPEN_FILES, syscall.EMFILE, syscall.ENFILE}
	noMemory      = []syscall.Errno{windows.ERROR_NOT_ENOUGH_MEMORY, windows.ERROR_OUTOFMEMORY, windows.ERROR_NO_SYSTEM_RESOURCES, syscall.ENOMEM}
	locked        = []syscall.Errno{windows.ERROR_SHARING_VIOLATION, windows.ERROR_LOCK_VIOLATION, syscall.EAGAIN}
	invalid       = []syscall.Errno{windows.ERROR_INVALID_FUNCTION, syscall.EINVAL, syscall.EBADF}
)
