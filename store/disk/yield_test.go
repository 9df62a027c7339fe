package disk

import (
	"io"
	"net"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/testkit/sweep"
)

// TestYieldToNetwork checks that messages are delivered quickly while a table is being written on
// the only processor.
func TestYieldToNetwork(t *testing.T) {
	sweep.Alone(t, "limits real time")
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	writing.Add(1)
	defer writing.Add(-1)
	done := make(chan struct{})
	defer close(done)
	go func() {
		for {
			for began := time.Now(); time.Since(began) < 200*time.Microsecond; {
			}
			yield()
			select {
			case <-done:
				return
			default:
			}
		}
	}()

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		if c, err := l.Accept(); err == nil {
			_, _ = io.Copy(c, c)
			c.Close()
		}
	}()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	times := make([]time.Duration, 21)
	for i := range times {
		began := time.Now()
		if _, err := c.Write([]byte{1}); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(c, make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		times[i] = time.Since(began)
	}
	slices.Sort(times)
	// With Gosched only, the median is 20 ms.
	if median := times[len(times)/2]; median > 5*time.Millisecond {
		t.Errorf("a round trip takes %v", median)
	}
}
