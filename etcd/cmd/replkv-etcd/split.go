package main

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc/credentials"
)

// split serves gRPC and HTTP/1.1 on the same ports, as etcd does. l must accept from listeners. A connection
// has the given time to send its first bytes. failed gets the errors of TLS handshakes.
func split(l net.Listener, cfg *tls.Config, timeout time.Duration, failed func(net.Addr, error)) (http2, http1 *side) {
	closed, once := make(chan struct{}), sync.Once{}
	closeAll := func() error {
		once.Do(func() { close(closed) })
		return l.Close()
	}
	http2 = &side{Listener: l, conns: make(chan net.Conn), closed: closed, close: closeAll}
	http1 = &side{Listener: l, conns: make(chan net.Conn), closed: closed, close: closeAll}
	sides := map[protocols]*side{servesGRPC: http2, servesHTTP: http1}
	go func() {
		defer closeAll()
		for {
			raw, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				raw.SetDeadline(time.Now().Add(timeout))
				conn, protocol, err := recognize(raw, cfg, failed)
				if err != nil {
					raw.Close()
					return
				}
				raw.SetDeadline(time.Time{})
				select {
				case sides[protocol].conns <- conn:
				case <-closed:
					conn.Close()
				}
			}()
		}
	}()
	return http2, http1
}

// recognize handles TLS, and returns the protocol of a connection if its port serves it. The first byte of TLS
// is 22, and the first bytes of HTTP/2 are PRI.
func recognize(conn net.Conn, cfg *tls.Config, failed func(net.Addr, error)) (*peeked, protocols, error) {
	p := conn.LocalAddr().(*port)
	secure, serves := p.secure != 0, p.plain
	if secure && p.plain != 0 {
		first, begin, err := peek(conn, 1)
		if err != nil {
			return nil, 0, err
		}
		conn, secure = first, begin[0] == 22
	}
	if secure {
		secured := tls.Server(conn, cfg)
		if err := secured.Handshake(); err != nil {
			failed(conn.RemoteAddr(), err)
			return nil, 0, err
		}
		conn, serves = secured, p.secure
	}
	out, begin, err := peek(conn, 3)
	protocol := servesHTTP
	if string(begin) == "PRI" {
		protocol = servesGRPC
	}
	if err == nil && serves&protocol == 0 {
		err = errors.New("the port does not serve this protocol")
	}
	return out, protocol, err
}

func peek(conn net.Conn, n int) (*peeked, []byte, error) {
	begin := make([]byte, n)
	_, err := io.ReadFull(conn, begin)
	return &peeked{Conn: conn, r: io.MultiReader(bytes.NewReader(begin), conn)}, begin, err
}

// side is the listener for one of the two protocols.
type side struct {
	net.Listener
	conns  chan net.Conn
	closed chan struct{}
	close  func() error
}

func (s *side) Accept() (net.Conn, error) {
	select {
	case c := <-s.conns:
		return c, nil
	case <-s.closed:
		return nil, net.ErrClosed
	}
}

func (s *side) Close() error { return s.close() }

// peeked is a connection whose first bytes have already been read. Read returns those bytes first.
type peeked struct {
	net.Conn
	r io.Reader
}

func (p *peeked) Read(b []byte) (int, error) { return p.r.Read(b) }

// tlsOf returns the TLS of a connection from split, or nil.
func tlsOf(c net.Conn) *tls.Conn {
	if p, ok := c.(*peeked); ok {
		t, _ := p.Conn.(*tls.Conn)
		return t
	}
	return nil
}

// certificates passes the client's certificate on to gRPC, because split has already handled TLS.
type certificates struct {
	credentials.TransportCredentials
}

func (certificates) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if t := tlsOf(c); t != nil {
		return c, credentials.TLSInfo{State: t.ConnectionState(), CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}}, nil
	}
	return c, nil, nil // plain text, or a connection from the JSON gateway
}

func (c certificates) Clone() credentials.TransportCredentials { return c }
