package main

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/replkv/replkv/etcd/internal/endpoint"
)

// port is a socket that the member listens on. As in etcd, two URLs with different schemes may
// share one.
type port struct {
	net.Addr
	url           endpoint.URL
	listener      net.Listener
	plain, secure protocols // what the port serves without and with TLS
}

// protocols is a set of what a port serves.
type protocols int

const (
	servesGRPC protocols = 1 << iota
	servesHTTP
)

// listeners is one net.Listener for several ports, so that a limit on connections applies to all of
// them together. The LocalAddr of a connection is its *port.
type listeners struct {
	ports  []*port
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func newListeners() *listeners {
	return &listeners{conns: make(chan net.Conn), closed: make(chan struct{})}
}

// bind listens on the URLs in a flag. All calls must precede start.
func (l *listeners) bind(flag string, urls endpoint.List, serves protocols) error {
	for _, u := range urls {
		i := slices.IndexFunc(l.ports, func(p *port) bool { return p.url.Unix == u.Unix && p.url.Target == u.Target })
		if i < 0 {
			listener, err := listen(u)
			if err != nil {
				return fmt.Errorf("%s: %w", flag, err)
			}
			i, l.ports = len(l.ports), append(l.ports, &port{Addr: listener.Addr(), url: u, listener: listener})
		}
		if u.Secure {
			l.ports[i].secure |= serves
		} else {
			l.ports[i].plain |= serves
		}
	}
	return nil
}

const refusedOnWindows = syscall.Errno(10061) // WSAECONNREFUSED

// listen replaces a socket that a killed process has left behind, but no other file.
func listen(u endpoint.URL) (net.Listener, error) {
	if info, err := os.Lstat(u.Target); u.Unix && err == nil && info.Mode()&fs.ModeSocket != 0 {
		conn, err := net.DialTimeout("unix", u.Target, stopTime)
		if err == nil {
			conn.Close()
		} else if errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, refusedOnWindows) {
			os.Remove(u.Target)
		}
	}
	return net.Listen(u.Network(), u.Target)
}

// start begins to accept connections.
func (l *listeners) start() *listeners {
	for _, p := range l.ports {
		go l.accept(p)
	}
	return l
}

func (l *listeners) accept(p *port) {
	for {
		conn, err := p.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // such as too many open files
			time.Sleep(100 * time.Millisecond)
			continue
		}
		c := &portConn{Conn: conn, port: p, remote: conn.RemoteAddr()}
		if p.url.Unix { // the limits tell connections apart by this pointer, and a socket's clients may have none
			c.remote = &net.UnixAddr{Net: "unix", Name: "@"}
		}
		select {
		case l.conns <- c:
		case <-l.closed:
			conn.Close()
		}
	}
}

func (l *listeners) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listeners) Close() error {
	l.once.Do(func() {
		close(l.closed)
		for _, p := range l.ports {
			p.listener.Close()
		}
	})
	return nil
}

func (l *listeners) Addr() net.Addr {
	if len(l.ports) == 0 {
		return &net.TCPAddr{}
	}
	return l.ports[0].Addr
}

type portConn struct {
	net.Conn
	port   *port
	remote net.Addr
}

func (c *portConn) LocalAddr() net.Addr  { return c.port }
func (c *portConn) RemoteAddr() net.Addr { return c.remote }
