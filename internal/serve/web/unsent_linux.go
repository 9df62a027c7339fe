package web

import (
	"net"
	"syscall"
)

// tcpNotSentLowWater is TCP_NOTSENT_LOWAT, which package syscall lacks.
const tcpNotSentLowWater = 25

// limitUnsent keeps the kernel from taking megabytes for a client that does not read. A container
// would pay for them, and no budget would count them. Bytes on their way are not limited.
func limitUnsent(c *net.TCPConn) {
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // a kernel without the option still serves
			_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpNotSentLowWater, progressBytes)
		})
	}
}
