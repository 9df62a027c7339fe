package client

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"sync/atomic"

	"google.golang.org/grpc/credentials"
)

// This file finds out how many streams the other side allows on a connection, which gRPC does not
// tell. A server announces that in its first frame; see RFC 9113, sections 3.4 and 6.5.

// otherSide describes the latest connection of a link. It stays empty if Config.DialOptions have
// replaced the transport's credentials.
type otherSide struct {
	streams atomic.Uint32 // 0 if there is no limit
	addr    atomic.Value  // a string

	received atomic.Int64 // bytes on all its connections; see link.congested
}

func (o *otherSide) allows(streams int) bool {
	maxStreams := o.streams.Load()
	return maxStreams == 0 || int64(streams) <= int64(maxStreams)
}

// notingCreds sees the decrypted bytes of a connection.
type notingCreds struct {
	credentials.TransportCredentials
	other *otherSide
}

func (n notingCreds) Clone() credentials.TransportCredentials {
	return notingCreds{n.TransportCredentials.Clone(), n.other}
}

func (n notingCreds) ClientHandshake(ctx context.Context, name string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := n.TransportCredentials.ClientHandshake(ctx, name, raw)
	if err != nil {
		return nil, nil, err
	}
	n.other.addr.Store(fmt.Sprint(raw.RemoteAddr()))
	return &notingConn{Conn: conn, received: &n.other.received, limit: &n.other.streams}, info, nil
}

type notingConn struct {
	net.Conn
	received *atomic.Int64
	limit    *atomic.Uint32 // nil after the first frame
	first    []byte         // what has arrived of that
}

func (c *notingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.received.Add(int64(n))
	if c.limit != nil {
		c.first = append(c.first, b[:n]...)
		if maxStreams, known := announcedStreams(c.first); known {
			c.limit.Store(maxStreams)
			c.limit = nil
			c.first = nil
		}
	}
	return n, err
}

// announcedStreams parses the beginning of what a server sends. known is false if it needs more.
func announcedStreams(b []byte) (maxStreams uint32, known bool) {
	const (
		headerBytes, settingBytes           = 9, 6
		settingsFrame, maxConcurrentStreams = 4, 3
	)
	if len(b) < headerBytes {
		return 0, false
	}
	if b[3] != settingsFrame { // gRPC closes the connection
		return 0, true
	}
	end := headerBytes + int(binary.BigEndian.Uint32(b)>>8)
	if len(b) < end {
		return 0, false
	}
	for s := b[headerBytes:end]; len(s) >= settingBytes; s = s[settingBytes:] {
		if binary.BigEndian.Uint16(s) == maxConcurrentStreams {
			maxStreams = binary.BigEndian.Uint32(s[2:])
		}
	}
	return maxStreams, true
}
