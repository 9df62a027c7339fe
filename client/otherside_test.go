package client

import (
	"bytes"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/iotest"
)

type readingConn struct {
	net.Conn
	from io.Reader
}

func (c readingConn) Read(b []byte) (int, error) { return c.from.Read(b) }

func TestStreamLimitIsNoted(t *testing.T) {
	const window, hundred = "\x00\x04\x00\x01\x00\x00", "\x00\x03\x00\x00\x00\x64"
	frame := func(kind byte, payload string) string {
		return string([]byte{0, 0, byte(len(payload)), kind, 0, 0, 0, 0, 0}) + payload
	}
	for sent, want := range map[string]uint32{
		frame(4, window+hundred) + frame(8, "more"): 100,
		frame(4, window) + frame(0, hundred):        0,
		frame(4, ""):                                0,
		"HTTP/1.1 400 Bad Request":                  0,
	} {
		for _, pieces := range []func(io.Reader) io.Reader{iotest.OneByteReader, iotest.DataErrReader} {
			limit := new(atomic.Uint32)
			limit.Store(7) // of an earlier connection
			got, err := io.ReadAll(&notingConn{Conn: readingConn{from: pieces(bytes.NewBufferString(sent))}, received: new(atomic.Int64), limit: limit})
			if err != nil || string(got) != sent || limit.Load() != want {
				t.Errorf("%q: read %q, %v, with the limit %d, want %d", sent, got, err, limit.Load(), want)
			}
		}
	}
}
