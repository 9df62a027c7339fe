package web

import (
	"bufio"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/serve/netlimit"
	"github.com/replkv/replkv/internal/serve/web"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/replkvtest"
)

// stalled is a client that sends a text, and then does nothing by itself.
type stalled struct {
	net.Conn
	sent chan error
}

func (c *caller) stall(text string) stalled {
	conn, err := c.dial(c.t.Context(), "", "")
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { conn.Close() })
	s := stalled{conn, make(chan error, 1)}
	go func() {
		_, err := io.WriteString(conn, text)
		s.sent <- err
	}()
	synctest.Wait()
	return s
}

// status reads an answer. It returns 0 unless that is complete.
func (s stalled) status() int {
	res, err := http.ReadResponse(bufio.NewReader(s), nil)
	if err != nil {
		return 0
	}
	if _, err := io.Copy(io.Discard, res.Body); err != nil {
		return 0
	}
	return res.StatusCode
}

// These are the limits of a member in 128 MiB, which has space for four values of this size.
const budget, maxWaiting, maxConnections, largeBytes = 64 << 20, 96, 256, 1_000_000

var (
	large   = strings.Repeat("v", largeBytes)
	reading = "GET /v1/keys/large HTTP/1.1\r\nHost: localhost\r\n\r\n"
	writing = fmt.Sprintf("PUT /v1/keys/up HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n", largeBytes)
)

// withSmallPort serves plain HTTP. grpcLimit is the limit on connections that it shares with gRPC.
func withSmallPort(t *testing.T, grpcLimit int, test func(c *caller)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(awaitLingering)
		db := replkvtest.Open(t)
		port := web.Port{Handler: db.ClientHandler(replkv.AllowAll()).(*web.Handler), Limits: netlimit.New(nil, grpcLimit), Log: slog.Default()}
		c := newCaller(t, newPort(t), nil)
		var served sync.WaitGroup
		served.Go(func() { port.Serve(c.port, budget, db.Done()) })
		c.want(200, "", "PUT /v1/keys/large", large)
		test(c)
		db.Close()
		served.Wait()
	})
}

// The caller has been fast so far, but a new connection must wait until the stalled ones are closed.
func TestStalledClientsDelayOthersOnce(t *testing.T) {
	for name, request := range map[string]string{
		"readers": reading,
		"lists":   "GET /v1/keys?prefix=large HTTP/1.1\r\nHost: localhost\r\n\r\n",
		"writers": writing + large[:100_000],
		"chunks":  "PUT /v1/keys/up HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\nfffff\r\n" + large[:100_000],
	} {
		t.Run(name, func(t *testing.T) {
			withSmallPort(t, 1000, func(c *caller) {
				for range 50 {
					c.stall(request)
				}
				began := time.Now()
				for _, value := range []string{"v", large[:200_000]} {
					c.want(200, "", "PUT /v1/keys/small", value)
					c.want(200, value, "GET /v1/keys/small", "")
					c.want(200, value, "GET /v1/keys?prefix=s", "")
				}
				c.want(200, "", "HEAD /v1/keys/large", "")
				if took := time.Since(began); took > 100*time.Millisecond {
					c.t.Errorf("small requests have taken %v", took)
				}
				c.want(200, "", "PUT /v1/keys/large", large)
				c.want(200, large, "GET /v1/keys/large", "")
				if took := time.Since(began); took > 100*time.Millisecond {
					c.t.Errorf("a fast client's large requests have taken %v", took)
				}
				c.client.CloseIdleConnections()
				c.want(200, "", "PUT /v1/keys/large", large)
				c.want(200, large, "GET /v1/keys/large", "")
				if took := time.Since(began); took < time.Second || took > 3*time.Second {
					c.t.Errorf("large requests have taken %v", took)
				}
				c.want(404, "", "GET /v1/keys/up", "")
			})
		})
	}
}

func TestStalledClientsStayWhileNobodyWaits(t *testing.T) {
	withSmallPort(t, 1000, func(c *caller) {
		reader, writer := c.stall(reading), c.stall(writing)
		time.Sleep(time.Minute)
		c.want(200, large, "GET /v1/keys/large", "")
		io.WriteString(writer, large)
		if r, w := reader.status(), writer.status(); r != 200 || w != 200 {
			c.t.Errorf("the reader has got %d, and the writer %d", r, w)
		}
	})
}

// slowly reads 40 kB a second.
type slowly struct{ io.Reader }

func (s slowly) Read(b []byte) (int, error) {
	time.Sleep(100 * time.Millisecond)
	return s.Reader.Read(b[:min(len(b), 4000)])
}

func TestSlowClientsKeepTheirSpace(t *testing.T) {
	sweep.Heavy(t)
	withSmallPort(t, 1000, func(c *caller) {
		var slow sync.WaitGroup
		for range 4 {
			s := c.stall(writing)
			slow.Go(func() {
				if _, err := io.Copy(s, slowly{strings.NewReader(large)}); err != nil || s.status() != 200 {
					c.t.Errorf("a slow upload has failed: %v", err)
				}
			})
		}
		c.stall(writing) // a new client may try the lane for fast ones, and then does not wait
		first := c.stall(writing)
		for range maxWaiting {
			c.stall(writing)
		}
		began := time.Now()
		if status := first.status(); status != 429 || time.Since(began) > time.Second {
			c.t.Errorf("the oldest of too many waiting uploads has got %d after %v", status, time.Since(began))
		}
		c.client.CloseIdleConnections() // this one has been fast, and so would not wait either
		c.want(429, notDone+`"OVERLOADED"`, "PUT /v1/keys/large", large, "Expect", "100-continue")
		slow.Wait()
		c.want(200, "", "PUT /v1/keys/large", large)
	})
}

// Each size is busy in turn, with more slow uploads than its space holds.
func TestMediumAndLargeValuesDoNotWaitForEachOther(t *testing.T) {
	sweep.Heavy(t)
	for busy, other := range map[int]int{250_000: largeBytes, largeBytes: 250_000} {
		t.Run(fmt.Sprint(busy), func(t *testing.T) {
			withSmallPort(t, 1000, func(c *caller) {
				var callers sync.WaitGroup
				for range 25 {
					s := c.stall(fmt.Sprintf("PUT /v1/keys/up HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n", busy))
					go io.Copy(s, slowly{strings.NewReader(large[:busy])})
				}
				began := time.Now()
				for range 20 {
					callers.Go(func() { c.want(200, "", "PUT /v1/keys/other", large[:other]) })
				}
				callers.Wait()
				if took := time.Since(began); took > time.Second {
					c.t.Errorf("the other uploads have taken %v", took)
				}
			})
		})
	}
}

// Whatever has ended a request, its space comes back.
func TestSpaceComesBack(t *testing.T) {
	sweep.Heavy(t)
	withSmallPort(t, 1000, func(c *caller) {
		var callers sync.WaitGroup
		for range 20 {
			callers.Go(func() {
				c.want(200, "", "PUT /v1/keys/large", large)
				c.want(409, "", "PUT /v1/keys/large?if-revision=0", large)
				c.want(200, large, "GET /v1/keys/large", "")
				c.want(200, large, "GET /v1/keys", "")
			})
		}
		callers.Wait()
		var gone []stalled
		for range 10 {
			gone = append(gone, c.stall(reading), c.stall(writing))
		}
		for _, s := range gone {
			s.Close()
		}
		for range 3 {
			c.stall(reading)
			c.stall(writing)
		}
		began := time.Now()
		c.want(200, "", "PUT /v1/keys/large", large)
		c.want(200, large, "GET /v1/keys/large", "")
		if took := time.Since(began); took > 100*time.Millisecond {
			c.t.Errorf("the last free place has taken %v", took)
		}
	})
}

func TestConnectionsAreLimited(t *testing.T) {
	for name, grpcLimit := range map[string]int{"by memory": 1000, "with gRPC's": 20} {
		t.Run(name, func(t *testing.T) {
			withSmallPort(t, grpcLimit, func(c *caller) {
				const small = "GET /v1/keys/none HTTP/1.1\r\nHost: localhost\r\n\r\n"
				var all []stalled
				for range 300 {
					time.Sleep(time.Millisecond)
					all = append(all, c.stall(small))
				}
				open := 0
				for _, s := range all {
					if _, err := io.WriteString(s, small); err == nil {
						open++
					}
				}
				if want := min(grpcLimit*3/4, maxConnections); open != want {
					c.t.Errorf("%d connections are open, want %d", open, want)
				}
			})
		})
	}
}

func TestWaitingListsKeepTheirConnections(t *testing.T) {
	withSmallPort(t, 32, func(c *caller) {
		poll := fmt.Sprintf("GET /v1/keys?prefix=k&wait=%d HTTP/1.1\r\nHost: localhost\r\n\r\n", c.list("?prefix=k").Revision)
		var waiting []stalled
		for range 21 {
			waiting = append(waiting, c.stall(poll))
		}
		for range 10 {
			surplus := c.stall(poll)
			if got := surplus.status(); got != 429 {
				c.t.Errorf("a further list gets %d", got)
			}
		}
		for range 10 {
			time.Sleep(time.Millisecond)
			c.stall("GET /v1/keys/k HTTP/1.1\r\nHost: localhost\r\n\r\n").status() // and stays idle
		}
		c.client.CloseIdleConnections()
		c.want(200, "", "PUT /v1/keys/k", "")
		for i, s := range waiting {
			if got := s.status(); got != 200 {
				c.t.Errorf("list %d gets %d", i, got)
			}
		}
	})
}

func TestPlainPortServesOnlyThisMachine(t *testing.T) {
	withSmallPort(t, 1000, func(c *caller) {
		for host, want := range map[string]int{"localhost": 404, "127.0.0.1:80": 404, "[::1]": 404, "[::1]:80": 404, "site.example": 403, "localhost.example": 403, "0.0.0.0": 403, "": 403} {
			if got := c.stall("GET /v1/keys/none HTTP/1.1\r\nHost: " + host + "\r\n\r\n").status(); got != want {
				c.t.Errorf("the host %q gets %d, want %d", host, got, want)
			}
		}
		if got := c.stall("OPTIONS * HTTP/1.1\r\nHost: localhost\r\n\r\n").status(); got != 400 {
			c.t.Errorf("OPTIONS gets %d", got)
		}
	})
}
