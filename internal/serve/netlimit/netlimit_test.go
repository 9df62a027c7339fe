package netlimit

import (
	"io"
	"net"
	"testing"
	"time"
)

// TestIdlestConnectionIsClosed checks that each new connection replaces an idle one, and that
// active connections stay open.
func TestIdlestConnectionIsClosed(t *testing.T) {
	raw, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := New(raw, 3)
	defer l.Close()
	connect := func() (client, server net.Conn) {
		t.Helper()
		client, err := net.Dial("tcp", raw.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { client.Close() })
		server, err = l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		return client, server
	}
	talk := func(client, server net.Conn) error {
		if _, err := client.Write([]byte("x")); err != nil {
			return err
		}
		_, err := io.ReadFull(server, make([]byte, 1))
		return err
	}
	worker, workerServer := connect()
	for range 20 {
		_, silent := connect()
		if err := talk(worker, workerServer); err != nil {
			t.Fatalf("the active connection: %v", err)
		}
		if len(l.conns) > 3 {
			t.Fatalf("%d connections, but the limit is 3", len(l.conns))
		}
		defer silent.Close()
	}
	if err := workerServer.SetDeadline(time.Time{}); err != nil { // as gRPC does after the handshake
		t.Fatal(err)
	}
	for range 20 {
		client, server := connect()
		if err := talk(client, server); err != nil {
			t.Fatal(err)
		}
	}
	if err := talk(worker, workerServer); err != nil {
		t.Errorf("closed in favor of connections without a handshake: %v", err)
	}
	workerServer.Close()
	if len(l.conns) != 2 {
		t.Errorf("%d connections after one closed, want 2", len(l.conns))
	}
}

// TestHandshakesAtTheLimit checks that clients that connect at the same time do not close each other's
// connections, and that a flood without handshakes replaces only a few idle ones.
func TestHandshakesAtTheLimit(t *testing.T) {
	const limit = 16
	raw, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := New(raw, limit)
	defer l.Close()
	accept := func(n int) (accepted []net.Conn) {
		for range n {
			client, err := net.Dial("tcp", raw.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { client.Close() })
			server, err := l.Accept()
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { server.Close() })
			accepted = append(accepted, server)
		}
		return accepted
	}
	// finish completes the handshakes, and counts the connections that are still open.
	finish := func(conns []net.Conn) (open int) {
		for _, c := range conns {
			if c.SetDeadline(time.Time{}) == nil {
				open++
			}
		}
		return open
	}
	finish(accept(limit))
	if open := finish(accept(3)); open != 3 {
		t.Errorf("%d of 3 simultaneous handshakes have finished", open)
	}
	var idle []net.Conn
	for range limit {
		idle = append(idle, accept(1)...)
		finish(idle)
	}
	accept(5 * limit)
	if open := finish(idle); open != limit-3 {
		t.Errorf("%d idle connections have survived the flood, want %d", open, limit-3)
	}
}
