package process

import (
	"errors"
	"fmt"
	"syscall"
)

// ReserveAddr returns a loopback address for a child to listen on. No other process is given its
// port before this one exits, because a socket stays bound to it. The child can still listen there:
// that socket never listens, and it has SO_REUSEADDR set, as do all listeners of package net.
func ReserveAddr() (string, error) {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return "", err
	}
	reuseErr := syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1)
	bindErr := syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}})
	addr, err := syscall.Getsockname(fd)
	if err := errors.Join(reuseErr, bindErr, err); err != nil {
		syscall.Close(fd)
		return "", err
	}
	return fmt.Sprintf("127.0.0.1:%d", addr.(*syscall.SockaddrInet4).Port), nil
}
