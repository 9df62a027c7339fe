package cli

import (
	"bufio"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"
)

// TestIdleConnectionsMakeSpace leaves each connection open after its request, as a leaking health
// checker does.
func TestIdleConnectionsMakeSpace(t *testing.T) {
	var addr string
	stop, err := ServeHTTP("probes", "127.0.0.1:0", http.NotFoundHandler(), func(_, url string) { addr = strings.TrimPrefix(url, "http://") })
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	var first net.Conn
	for i := range maxWebConnections + 1 {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(time.Minute))
		io.WriteString(conn, "HEAD / HTTP/1.1\r\nHost: member\r\n\r\n")
		if _, err := http.ReadResponse(bufio.NewReader(conn), &http.Request{Method: http.MethodHead}); err != nil {
			t.Fatalf("connection %d got no answer: %v", i, err)
		}
		if i == 0 {
			first = conn
		}
	}
	if _, err := first.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the connection that was idle longest is still open: %v", err)
	}
}
