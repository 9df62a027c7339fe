package dial

import (
	"context"
	"crypto/tls"
	"net"
	"sync/atomic"

	"google.golang.org/grpc/credentials"
)

// TLS is like credentials.NewTLS, for a client that needs to know whether its certificate was
// refused.
func TLS(cfg *tls.Config) credentials.TransportCredentials { return alerting{credentials.NewTLS(cfg)} }

type alerting struct {
	credentials.TransportCredentials
}

func (a alerting) Clone() credentials.TransportCredentials {
	return alerting{a.TransportCredentials.Clone()}
}

func (a alerting) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, auth, err := a.TransportCredentials.ClientHandshake(ctx, authority, raw)
	if err != nil {
		return nil, nil, err
	}
	return &alertConn{Conn: conn}, auth, nil
}

// alertConn leaves it to the first read to report that a new connection has failed. With TLS 1.3,
// the server's alert arrives after the client's handshake. gRPC would otherwise often report a
// broken pipe, which looks like a server that has stopped.
type alertConn struct {
	net.Conn
	accepted atomic.Bool
}

func (c *alertConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.accepted.Store(true)
	}
	return n, err
}

func (c *alertConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if err != nil && !c.accepted.Load() {
		return len(p), nil // crypto/tls fails all later writes too, so the stream has no gap
	}
	return n, err
}
