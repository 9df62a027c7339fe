package netlimit

import (
	"context"
	"net"
	"sync"

	"google.golang.org/grpc/peer"
)

// gRPC tells a call only the two net.Addr values of its connection. This file finds the connection
// by them.

// byRemote has one connection for each remote address. With TCP and Unix sockets, each has its own
// pointer. In-memory connections may all have the same address.
var byRemote sync.Map // net.Addr -> *conn

// linkedAddr is the local address of a connection whose remote address was taken. The others keep
// the type of theirs, because applications may depend on it.
type linkedAddr struct {
	net.Addr
	conn *conn
}

// register lets find return c.
func (c *conn) register() {
	if inner, ok := c.Conn.(*conn); ok { // the listener is limited twice, and the server uses c
		byRemote.CompareAndDelete(c.RemoteAddr(), inner)
	}
	_, c.linked = byRemote.LoadOrStore(c.RemoteAddr(), c)
}

func (c *conn) LocalAddr() net.Addr {
	if c.linked {
		return linkedAddr{c.Conn.LocalAddr(), c}
	}
	return c.Conn.LocalAddr()
}

// find returns the connection with these addresses, or nil. An in-memory connection that no
// Listener has accepted is mistaken for an accepted one with the same remote address.
func find(local, remote net.Addr) *conn {
	if linked, ok := local.(linkedAddr); ok {
		return linked.conn
	}
	found, _ := byRemote.Load(remote)
	c, _ := found.(*conn)
	return c
}

// connOf returns the connection of a call, or nil.
func connOf(ctx context.Context) *conn {
	p, ok := peer.FromContext(ctx)
	if !ok || p.Addr == nil {
		return nil
	}
	return find(p.LocalAddr, p.Addr)
}
