package dial

import "syscall"

// tcpUserTimeoutOption is TCP_USER_TIMEOUT, which package syscall lacks.
const tcpUserTimeoutOption = 0x12

// setUserTimeout ignores errors, because RPC deadlines also detect dead peers, just more slowly.
func setUserTimeout(_, _ string, c syscall.RawConn) error {
	return c.Control(func(fd uintptr) {
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpUserTimeoutOption, int(tcpUserTimeout.Milliseconds()))
	})
}
