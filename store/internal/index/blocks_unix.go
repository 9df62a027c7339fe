//go:build unix

package index

import "syscall"

// allocate returns n bytes outside the Go heap. Release them with free.
func allocate(n int) ([]byte, error) {
	return syscall.Mmap(-1, 0, n, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
}

func free(b []byte) { _ = syscall.Munmap(b) }
