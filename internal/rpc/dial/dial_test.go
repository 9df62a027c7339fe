package dial

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func addresses(ips ...string) (out []net.IPAddr) {
	for _, ip := range ips {
		out = append(out, net.IPAddr{IP: net.ParseIP(ip)})
	}
	return out
}

func TestSlowNameServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type answer struct {
			ips []net.IPAddr
			err error
		}
		answers := make(chan answer)
		n := &New(t.Context()).names
		n.lookUp = func(ctx context.Context, _ string) ([]net.IPAddr, error) {
			select {
			case a := <-answers:
				return a.ips, a.err
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		want := func(text string) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			if ips, err := n.resolve(ctx, "a", "1"); !strings.Contains(fmt.Sprint(ips, err), text) {
				t.Fatalf("got %v, %v; want %s", ips, err, text)
			}
		}
		give := func(a answer) { answers <- a; synctest.Wait() }
		want("no answer yet")
		give(answer{ips: addresses("10.0.0.1")}) // the first caller has given up, but its look-up has not
		want("10.0.0.1")
		give(answer{err: errors.New("no name server answers")})
		want("10.0.0.1")
		give(answer{ips: addresses("10.0.0.2")})
		want("10.0.0.2")
		give(answer{err: &net.DNSError{IsNotFound: true}})
		want("no answer yet")
	})
}

func TestEveryAddressGetsItsTurn(t *testing.T) {
	first, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	_, port, _ := net.SplitHostPort(first.Addr().String())
	second, err := net.Listen("tcp", "127.0.0.2:"+port)
	if err != nil {
		t.Skip("no second loopback address:", err)
	}
	defer second.Close()
	d := New(t.Context())
	d.names.lookUp = func(context.Context, string) ([]net.IPAddr, error) {
		return addresses("127.0.0.1", "127.0.0.2", "127.0.0.3"), nil
	}
	for _, want := range []net.Listener{first, second, first} { // the third address refuses the connection
		conn, err := d.Dial(t.Context(), "member:"+port)
		if err != nil {
			t.Fatal(err)
		}
		if conn.Close(); conn.RemoteAddr().String() != want.Addr().String() {
			t.Errorf("connected to %v, want %v", conn.RemoteAddr(), want.Addr())
		}
	}
}
