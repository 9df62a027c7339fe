//go:build full && linux

package hostile

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
)

// A client requests large values and never reads the responses.
func TestUnreadAnswers(t *testing.T) {
	c := start(t)
	c.fill(1, 1<<20)
	// gRPC buffers 1 MiB for each response. Each connection has 900 unread responses, and the heap can
	// double in size before the garbage collector runs.
	c.survives(bounds{memory: 1500, files: 20, usual: time.Second}, func() {
		for range 4 {
			conn, deafen := c.deaf(0)
			kv := replkvv1.NewKVClient(conn)
			if _, err := kv.Get(t.Context(), &replkvv1.GetRequest{Key: []byte("fill/00000")}); err != nil {
				t.Fatal(err)
			}
			deafen()
			for range 900 {
				go kv.Get(t.Context(), &replkvv1.GetRequest{Key: []byte("fill/00000")})
			}
			time.Sleep(500 * time.Millisecond) // the attacker's pace, which leaves enough responses pending
		}
	})
}

// deaf returns a connection to a member. The client's end stops reading when deafen is called.
func (c *cluster) deaf(member int) (conn *grpc.ClientConn, deafen func()) {
	c.t.Helper()
	var deaf atomic.Bool
	conn = c.dial(member, grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		raw, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
		return deafConn{raw, &deaf, c.t.Context()}, err
	}))
	return conn, func() { deaf.Store(true) }
}

type deafConn struct {
	net.Conn
	deaf *atomic.Bool
	ctx  context.Context
}

func (c deafConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.deaf.Load() {
		<-c.ctx.Done()
	}
	return n, err
}
