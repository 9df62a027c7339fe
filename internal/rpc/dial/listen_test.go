package dial

import (
	"context"
	"errors"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// accepting is a listener that has a connection for every call.
type accepting struct{ net.Listener }

func (accepting) Accept() (net.Conn, error) { return nil, nil }
func (accepting) Close() error              { return nil }

func TestLate(t *testing.T) {
	for name, c := range map[string]struct{ later, want error }{
		"the address comes":  {nil, nil},
		"the port is in use": {syscall.EADDRINUSE, syscall.EADDRINUSE},
		"it never comes":     {&net.DNSError{}, net.ErrClosed},
	} {
		synctest.Test(t, func(t *testing.T) {
			l, comes := ListenLate("10.0.0.1:7", syscall.EADDRNOTAVAIL), time.Now().Add(3*time.Second)
			l.listen = func(context.Context, string, string) (net.Listener, error) {
				switch {
				case time.Now().Before(comes):
					return nil, syscall.EADDRNOTAVAIL
				case c.later != nil:
					return nil, c.later
				}
				return accepting{}, nil
			}
			defer time.AfterFunc(time.Minute, func() { l.Close() }).Stop()
			if _, err := l.Accept(); !errors.Is(err, c.want) || time.Now().Before(comes) || l.Err() != c.later {
				t.Errorf("%s: Accept returns %v, and Err %v", name, err, l.Err())
			}
		})
	}
}

func TestErrorsOfWindows(t *testing.T) {
	if err := (&net.OpError{Op: "listen", Err: os.NewSyscallError("bind", syscall.Errno(10049))}); !MayComeLate(err) {
		t.Errorf("a member gives up after %v", err)
	}
	for _, text := range []string{
		"wsarecv: An existing connection was forcibly closed by the remote host.",
		"wsasend: An established connection was aborted by the software in your host machine.",
	} {
		if got := ParseReason(text).Kind; got != Closed {
			t.Errorf("%q has kind %d", text, got)
		}
	}
	if got := ParseReason("dial tcp 127.0.0.1:1: connectex: No connection").Text; got != "No connection" {
		t.Errorf("the reason is %q", got)
	}
}
