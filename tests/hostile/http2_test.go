//go:build full && linux

package hostile

import (
	"bufio"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"testing"
	"time"
)

// raw implements just enough of HTTP/2 to be able to violate its rules.
type raw struct {
	t    *testing.T
	conn net.Conn
	out  []byte        // frames that the next call to send will write
	next uint32        // ID of the next stream
	pong chan struct{} // receives a value for each ping that is answered; closed with the connection
}

// The types and flags of the frames that the attacks use (RFC 9113, section 6).
const (
	frameData, frameHeaders, frameReset, frameSettings, framePing, frameContinuation = 0x0, 0x1, 0x3, 0x4, 0x6, 0x9
	endStream, endHeaders                                                            = 0x1, 0x4
)

// shake opens a connection to a member and completes the HTTP/2 handshake.
func (c *cluster) shake(member int) *raw {
	c.t.Helper()
	r := &raw{t: c.t, conn: c.connect(member), next: 1, pong: make(chan struct{}, 1)}
	r.out = append(r.out, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"...)
	r.frame(frameSettings, 0, 0, nil)
	r.send()
	greeting := make([]byte, 9) // the member's settings
	r.conn.SetReadDeadline(time.Now().Add(5 * time.Second))
	if _, err := io.ReadFull(r.conn, greeting); err != nil || greeting[3] != frameSettings {
		c.t.Fatalf("handshake with m%d: % x, %v", member, greeting, err)
	}
	r.frame(frameSettings, 1, 0, nil) // acknowledges the member's settings
	r.send()
	r.conn.SetReadDeadline(time.Time{})
	io.CopyN(io.Discard, r.conn, int64(binary.BigEndian.Uint32(greeting)>>8))
	go r.listen()
	return r
}

func (r *raw) listen() {
	defer close(r.pong)
	for in, head := bufio.NewReader(r.conn), make([]byte, 9); ; {
		if _, err := io.ReadFull(in, head); err != nil {
			return
		}
		in.Discard(int(binary.BigEndian.Uint32(head) >> 8))
		if head[3] == framePing && head[4] == 1 {
			select {
			case r.pong <- struct{}{}:
			default:
			}
		}
	}
}

// digested sends the frames, and waits until the member has read all of them or has closed the
// connection.
func (r *raw) digested() {
	r.frame(framePing, 0, 0, make([]byte, 8))
	r.send()
	<-r.pong
}

func (r *raw) frame(kind, flags byte, stream uint32, payload []byte) {
	r.out = binary.BigEndian.AppendUint32(r.out, uint32(len(payload))<<8|uint32(kind))
	r.out = append(r.out, flags)
	r.out = binary.BigEndian.AppendUint32(r.out, stream)
	r.out = append(r.out, payload...)
}

// send writes the frames. It returns false if the member has closed the connection.
func (r *raw) send() bool {
	r.conn.SetWriteDeadline(time.Now().Add(10 * time.Second))
	_, err := r.conn.Write(r.out)
	r.out = r.out[:0]
	return err == nil
}

// open starts an RPC and returns the ID of its stream.
func (r *raw) open(method string, more ...byte) (stream uint32) {
	stream = r.next
	r.next += 2
	block := []byte{0x83, 0x86} // POST, http
	block = appendField(block, ":path", method)
	block = appendField(block, ":authority", "m")
	block = appendField(block, "content-type", "application/grpc")
	block = appendField(block, "te", "trailers")
	r.frame(frameHeaders, endHeaders, stream, append(block, more...))
	return stream
}

// appendField appends a header field as an HPACK literal that does not use the table.
func appendField(b []byte, name, value string) []byte {
	b = append(b, 0)
	b = append(appendLength(b, len(name)), name...)
	return append(appendLength(b, len(value)), value...)
}

// appendLength appends an integer with a 7-bit prefix (RFC 7541, section 5.1).
func appendLength(b []byte, n int) []byte {
	if n < 127 {
		return append(b, byte(n))
	}
	b = append(b, 127)
	return binary.AppendUvarint(b, uint64(n-127))
}

// part returns the beginning of a gRPC message. size is the full length, which the header
// announces, and sent is the number of bytes that follow the header.
func part(size, sent int) []byte {
	b := binary.BigEndian.AppendUint32([]byte{0}, uint32(size))
	return append(b, make([]byte, sent)...)
}

// together runs an attack n times in parallel.
func together(n int, attack func(i int)) {
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() { attack(i) })
	}
	all.Wait()
}
