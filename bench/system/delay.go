package system

import (
	"bytes"
	"context"
	"io"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// Delay returns the address of a proxy for target, which delays each direction by half of rtt and
// does not limit the bandwidth. It accepts connections until ctx is done.
func Delay(ctx context.Context, listen, target string, rtt time.Duration) (string, error) {
	l, err := net.Listen("tcp", listen)
	if err != nil {
		return "", err
	}
	context.AfterFunc(ctx, func() { l.Close() })
	go func() {
		for {
			a, err := l.Accept()
			if err != nil {
				return
			}
			b, err := net.Dial("tcp", target)
			if err != nil { // the member is restarting
				a.Close()
				continue
			}
			go forward(a, b, rtt/2)
			go forward(b, a, rtt/2)
		}
	}()
	return l.Addr().String(), nil
}

type packet struct {
	data []byte
	due  time.Time
}

// forward copies one direction of a connection, and closes both ends when it fails.
func forward(from, to net.Conn, delay time.Duration) {
	wire := make(chan packet, 4096)
	go func() {
		defer close(wire)
		for buf := make([]byte, 256<<10); ; {
			n, err := from.Read(buf)
			if err != nil {
				return
			}
			wire <- packet{bytes.Clone(buf[:n]), time.Now().Add(delay)}
		}
	}()
	deliver(wire, to)
	from.Close()
	to.Close()
	for range wire { // so that the reader ends
	}
}

// deliver writes each packet when it is due, until an error occurs. It waits with a timerfd,
// because an idle Go process rounds its timers up to a millisecond.
func deliver(wire <-chan packet, to io.Writer) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK)
	if err != nil {
		return
	}
	timer := os.NewFile(uintptr(fd), "timer")
	defer timer.Close()
	var fired [8]byte
	for p := range wire {
		if d := time.Until(p.due); d > 0 {
			if err = unix.TimerfdSettime(fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(d))}, nil); err == nil {
				_, err = timer.Read(fired[:])
			}
		}
		if err == nil {
			_, err = to.Write(p.data)
		}
		if err != nil {
			return
		}
	}
}
