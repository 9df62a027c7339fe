package netlimit

import (
	"context"
	"net"
	"reflect"
	"sync"

	"google.golang.org/grpc/peer"
)

// gRPC tells a call only the two net.Addr values of its connection. This file finds the connection by them.

// byRemote has the connections whose remote address is a pointer, as with TCP and Unix sockets.
var byRemote sync.Map // net.Addr -> *conn

// isPointer reports whether an address identifies its connection. Plain values do not: all in-memory connections of a
// process may have the same one.
func isPointer(a net.Addr) bool { return reflect.ValueOf(a).Kind() == reflect.Pointer }

// linkedAddr is the local address of every other connection.
type linkedAddr struct {
	net.Addr
	conn *conn
}

func (c *conn) LocalAddr() net.Addr {
	if isPointer(c.RemoteAddr()) {
		return c.Conn.LocalAddr()
	}
	return linkedAddr{c.Conn.LocalAddr(), c}
}

func (c *conn) register() {
	if remote := c.RemoteAddr(); isPointer(remote) {
		byRemote.Store(remote, c)
	}
}

func (c *conn) unregister() {
	if remote := c.RemoteAddr(); isPointer(remote) {
		byRemote.CompareAndDelete(remote, c)
	}
}

// find returns the connection with these addresses, or nil if no Listener has accepted it.
func find(local, remote net.Addr) *conn {
	if isPointer(remote) {
		found, _ := byRemote.Load(remote)
		c, _ := found.(*conn)
		return c
	}
	linked, _ := local.(linkedAddr)
	return linked.conn
}

// connOf returns the connection of a call, or nil.
func connOf(ctx context.Context) *conn {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return nil
	}
	return find(p.LocalAddr, p.Addr)
}
