package disk

import (
	"os"

	"golang.org/x/sys/unix"
)

// uncache advises the kernel to remove a file from the page cache. A failure does no harm.
func uncache(name string) {
	if f, err := os.Open(name); err == nil {
		_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
		f.Close()
	}
}
