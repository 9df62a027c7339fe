//go:build unix

package rlimit

import (
	"math"
	"syscall"
)

// OpenFiles returns how many files the process may open.
func OpenFiles() int {
	var r syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &r); err != nil {
		return 1024
	}
	return int(min(uint64(r.Cur), math.MaxInt32))
}
