package oserr

import (
	"io/fs"
	"syscall"
	"testing"
)

func TestNumbers(t *testing.T) {
	defer func(n numbers) { system = n }(system)
	for _, c := range []struct {
		name    string
		is      func(error) bool
		unix    syscall.Errno
		windows syscall.Errno // from winerror.h
	}{
		{"DiskFull", DiskFull, syscall.ENOSPC, 0x70},
		{"DiskFull", DiskFull, syscall.ENOSPC, 0x27},
		{"DiskFull", DiskFull, syscall.EDQUOT, 0x50f},
		{"NoDescriptors", NoDescriptors, syscall.EMFILE, 0x4},
		{"NoMemory", NoMemory, syscall.ENOMEM, 0x5aa},
		{"Locked", Locked, syscall.EAGAIN, 0x20},
		{"Unsupported", Unsupported, syscall.EINVAL, 0x1},
	} {
		is := func(goos string, n syscall.Errno) bool {
			system = numbersOf(goos)
			return c.is(&fs.PathError{Op: "write", Path: "file", Err: n})
		}
		if !is("linux", c.unix) || !is("windows", c.windows) {
			t.Errorf("%s misses %d on Linux or %d on Windows", c.name, c.unix, c.windows)
		}
		if is("linux", c.windows) || is("linux", syscall.EIO) || is("windows", 0x45d) { // ERROR_IO_DEVICE
			t.Errorf("%s accepts an unrelated error", c.name)
		}
	}
}
