//go:build !linux

package process

import "net"

// ReserveAddr returns a loopback address for a child to listen on. The port is free at the time of
// the call. Only on Linux does it stay reserved.
func ReserveAddr() (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	defer l.Close()
	return l.Addr().String(), nil
}
