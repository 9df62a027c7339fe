package dial

import (
	"context"
	"errors"
	"net"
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
