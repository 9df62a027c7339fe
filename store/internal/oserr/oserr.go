// Package oserr classifies the errors of file operations. Package syscall has constants such as ENOSPC
// on Windows too, but Windows never returns them.
package oserr

import (
	"errors"
	"slices"
	"syscall"
)

// DiskFull reports whether the disk is full or the user has reached a disk quota.
func DiskFull(err error) bool { return is(err, diskFull) }

// NoDescriptors reports whether the process or the machine cannot open any more files.
func NoDescriptors(err error) bool { return is(err, noDescriptors) }

// NoMemory reports whether the kernel has run out of memory.
func NoMemory(err error) bool { return is(err, noMemory) }

// Locked reports whether another process has locked the file.
func Locked(err error) bool { return is(err, locked) }

// Unsupported reports whether the file system does not implement an operation. Many report this as
// an invalid argument, so it only applies to operations whose arguments are known to be valid.
func Unsupported(err error) bool { return errors.Is(err, errors.ErrUnsupported) || is(err, invalid) }

func is(err error, list []syscall.Errno) bool {
	return slices.ContainsFunc(list, func(n syscall.Errno) bool { return errors.Is(err, n) })
}
