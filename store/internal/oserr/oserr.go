// Package oserr classifies the errors of file operations. Package syscall has constants such as
// ENOSPC on Windows too, but Windows never returns them.
package oserr

import (
	"errors"
	"runtime"
	"slices"
	"syscall"
)

// numbers lists the error numbers that have each meaning.
type numbers struct{ diskFull, noDescriptors, noMemory, locked, invalid, dataLost []syscall.Errno }

var system = numbersOf(runtime.GOOS)

// Windows' numbers are spelled out, so that they can be tested on any system.
const (
	errorInvalidFunction   = 1
	errorTooManyOpenFiles  = 4
	errorNotEnoughMemory   = 8
	errorOutOfMemory       = 14
	errorCRC               = 23
	errorSectorNotFound    = 27
	errorReadFault         = 30
	errorSharingViolation  = 32
	errorLockViolation     = 33
	errorHandleDiskFull    = 39
	errorDiskFull          = 112
	errorIODevice          = 1117
	errorDiskQuotaExceeded = 1295
	errorFileCorrupt       = 1392
	errorDiskCorrupt       = 1393
	errorNoSystemResources = 1450
)

// Linux reports a bad sector as ENODATA, and a damaged file system as EUCLEAN.
const linuxNoData, linuxUnclean = 61, 117

func numbersOf(goos string) numbers {
	n := numbers{
		diskFull:      []syscall.Errno{syscall.ENOSPC, syscall.EDQUOT},
		noDescriptors: []syscall.Errno{syscall.EMFILE, syscall.ENFILE},
		noMemory:      []syscall.Errno{syscall.ENOMEM},
		locked:        []syscall.Errno{syscall.EAGAIN},
		invalid:       []syscall.Errno{syscall.EINVAL, syscall.EBADF},
		dataLost:      []syscall.Errno{syscall.EIO, syscall.EBADMSG},
	}
	if goos == "linux" {
		n.dataLost = append(n.dataLost, linuxNoData, linuxUnclean)
	}
	if goos == "windows" { // the constants still apply, because a file system written in Go may return them
		n.diskFull = append(n.diskFull, errorDiskFull, errorHandleDiskFull, errorDiskQuotaExceeded)
		n.noDescriptors = append(n.noDescriptors, errorTooManyOpenFiles)
		n.noMemory = append(n.noMemory, errorNotEnoughMemory, errorOutOfMemory, errorNoSystemResources)
		n.locked = append(n.locked, errorSharingViolation, errorLockViolation)
		n.invalid = append(n.invalid, errorInvalidFunction)
		n.dataLost = append(n.dataLost, errorCRC, errorSectorNotFound, errorReadFault, errorIODevice, errorFileCorrupt, errorDiskCorrupt)
	}
	return n
}

// DiskFull reports whether the disk is full or the user has reached a disk quota.
func DiskFull(err error) bool { return is(err, system.diskFull) }

// NoDescriptors reports whether the process or the machine cannot open any more files.
func NoDescriptors(err error) bool { return is(err, system.noDescriptors) }

// NoMemory reports whether the kernel has run out of memory.
func NoMemory(err error) bool { return is(err, system.noMemory) }

// DataLost reports whether the disk or the file system cannot deliver what was written.
func DataLost(err error) bool { return is(err, system.dataLost) }

// Locked reports whether another process has locked the file.
func Locked(err error) bool { return is(err, system.locked) }

// Unsupported reports whether the file system does not implement an operation. Many report this as
// an invalid argument, so it only applies to operations whose arguments are known to be valid.
func Unsupported(err error) bool {
	return errors.Is(err, errors.ErrUnsupported) || is(err, system.invalid)
}

func is(err error, list []syscall.Errno) bool {
	return slices.ContainsFunc(list, func(n syscall.Errno) bool { return errors.Is(err, n) })
}
