package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/internal/serve/service"
	"github.com/replkv/replkv/internal/testkit/kvtest"
	"github.com/replkv/replkv/kv"
)

// behind returns a client whose calls pass through a web server. front may answer in place of the
// member.
func behind(t *testing.T, f *kvtest.Fake, web *http.Server, front func(w http.ResponseWriter, pass func())) *Client {
	member := grpc.NewServer()
	w := newWorld()
	l := bufconn.Listen(1 << 20)
	if err := service.Register(member, f, service.Options{}); err != nil {
		t.Fatal(err)
	}
	web.Protocols = new(http.Protocols)
	web.Protocols.SetUnencryptedHTTP2(true)
	web.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { front(w, func() { member.ServeHTTP(w, r) }) })
	go web.Serve(l)
	t.Cleanup(func() { web.Close(); member.Stop() })
	w.listeners["proxy"] = l
	return w.client(t, Config{}, "proxy")
}

func passes(_ http.ResponseWriter, pass func()) { pass() }

func TestAnswersOfProxies(t *testing.T) {
	page := func(code int) func(http.ResponseWriter) { return func(w http.ResponseWriter) { w.WriteHeader(code) } }
	for name, test := range map[string]struct {
		answer func(http.ResponseWriter)
		final  codes.Code
	}{
		"a reset": {answer: func(http.ResponseWriter) { panic(http.ErrAbortHandler) }},
		"500":     {answer: page(500)},
		"502":     {answer: page(502)},
		"400":     {page(400), codes.Internal}, // nginx refuses a certificate in that way
		"401":     {page(401), codes.Unauthenticated},
		"403":     {page(403), codes.PermissionDenied},
		"404":     {page(404), codes.Unimplemented},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var requests atomic.Int32
				c := behind(t, kvtest.NewFake(), &http.Server{}, func(w http.ResponseWriter, pass func()) {
					if requests.Add(1)%3 != 0 || test.final != codes.OK {
						test.answer(w)
					} else {
						pass()
					}
				})
				_, errAdd := c.Add(t.Context(), "n", 1)
				_, errGet := c.Get(t.Context(), "n")
				m, errMirror := kv.Table[int]{Store: c}.Mirror(t.Context())
				for _, err := range []error{errAdd, errGet, errMirror} {
					if status.Code(err) != test.final {
						t.Fatalf("Add, Get or Mirror through the proxy returned %v, want code %v", err, test.final)
					}
				}
				if test.final == codes.OK {
					if e, err := m.Get("n"); e.Value != 1 || err != nil {
						t.Errorf("the mirror's Get(n) = %v, %v, want the value 1", e, err)
					}
				}
			})
		})
	}
}

func TestErrorsOfStreamThatHasBegun(t *testing.T) {
	for code, resumes := range map[codes.Code]bool{
		codes.Internal: true, codes.Unknown: true, codes.Canceled: true, codes.DeadlineExceeded: true, codes.Unavailable: true,
		codes.Unauthenticated: false, codes.PermissionDenied: false, codes.Unimplemented: false, codes.ResourceExhausted: false,
	} {
		if err := decode(t.Context(), status.Error(code, "from a proxy"), true); resumable(err) != resumes {
			t.Errorf("code %v in an open stream decodes to %v, want resumable = %v", code, err, resumes)
		}
	}
}

func TestMirrorOutlivesResets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := kvtest.NewFake()
		m, err := kv.Table[int]{Store: behind(t, f, &http.Server{WriteTimeout: 3 * time.Second}, passes)}.Mirror(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for n := range 20 {
			f.Set(t.Context(), "n", fmt.Append(nil, n))
			time.Sleep(time.Second)
			if e, err := m.Get("n"); e.Value != n || err != nil {
				t.Fatalf("got %v, %v, want %d", e, err, n)
			}
		}
	})
}

func TestWatchesLeaveSpace(t *testing.T) {
	for _, limit := range []int{100, 40} {
		synctest.Test(t, func(t *testing.T) {
			c := behind(t, kvtest.NewFake(), &http.Server{HTTP2: &http.HTTP2Config{MaxConcurrentStreams: limit}}, passes)
			var seen atomic.Int32
			for range 120 {
				go func() {
					for _, err := range c.Watch(t.Context(), kv.All()) {
						if err == nil {
							seen.Add(1)
						}
					}
				}()
			}
			time.Sleep(15 * time.Second)
			_, err := c.Set(t.Context(), "k", nil)
			if time.Sleep(time.Second); err != nil || seen.Load() != 120 {
				t.Errorf("with %d streams for a connection, %d watches have seen the write: %v", limit, seen.Load(), err)
			}
		})
	}
}

// TestOneAddressLeadsElsewhere has a balancer that gives the first connection to a, and all later
// ones to b.
func TestOneAddressLeadsElsewhere(t *testing.T) {
	for name, fault := range map[string]func(context.Context, string) error{
		"cut off":  func(ctx context.Context, _ string) error { <-ctx.Done(); return kv.ErrNoLeader },
		"removed":  failWith(&kv.Error{Outcome: kv.OutcomeNotDone, Err: kv.ErrRemoved}),
		"stopping": failWith(&kv.Error{Outcome: kv.OutcomeNotDone, Err: kv.ErrClosed}),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld()
				a := kvtest.NewFake()
				b := kvtest.NewFake()
				a.Before = fault
				w.serve(t, "a", a)
				w.serve(t, "b", b)
				var dials atomic.Int32
				c, err := Dial(Config{Endpoints: []string{"passthrough:///balancer"}, Insecure: true, DialOptions: []grpc.DialOption{
					grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
						return w.dial(ctx, map[bool]string{true: "a", false: "b"}[dials.Add(1) == 1])
					})}})
				if err != nil {
					t.Fatal(err)
				}
				defer c.Close()
				if _, err := c.Set(t.Context(), "k", nil); err != nil || dials.Load() != 2 {
					t.Errorf("got %v after %d connections", err, dials.Load())
				}
				if synctest.Wait(); len((*c.endpoints.Load())[0].links) != 1 {
					t.Error("the first connection is still open")
				}
			})
		})
	}
}

func TestRefusedCertificateEndsMirror(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		w.serve(t, "a", kvtest.NewFake(), grpc.Creds(credentials.NewTLS(newAuthorities(t).Member("a"))))
		began := time.Now()
		_, err := kv.Table[int]{Store: w.client(t, Config{TLS: newAuthorities(t).Operator()}, "a")}.Mirror(t.Context())
		if !errors.Is(err, kv.ErrNoLeader) || !permanent(err) || time.Since(began) > time.Second {
			t.Errorf("Mirror with a refused certificate returned %v after %v, want a permanent ErrNoLeader within 1s",
				err, time.Since(began))
		}
	})
}

func newAuthorities(t *testing.T) *secret.Authorities {
	authorities, err := secret.Parse(secret.Generate())
	if err != nil {
		t.Fatal(err)
	}
	return authorities
}

// TestOneAddressAndOneMember has faults for which a new connection is no cure.
func TestOneAddressAndOneMember(t *testing.T) {
	slow := func(ctx context.Context, op string) error {
		return wait.Pause(ctx, nil, map[string]time.Duration{"Revision": 1200 * time.Millisecond, "Count": 5 * time.Second}[op])
	}
	for name, test := range map[string]struct {
		fault       func(context.Context, string) error
		refusesDial int32
		fails       bool
		maxDials    int32
	}{
		"it is busy":                {fault: slow, maxDials: 3},
		"its store is closed":       {fault: failWith(kv.ErrClosed), fails: true, maxDials: 12},
		"one connection is refused": {refusesDial: 2, maxDials: 3},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, f := newWorld(), kvtest.NewFake()
				stop := w.serve(t, "a", f)
				var dials atomic.Int32
				c, err := Dial(Config{Endpoints: []string{"passthrough:///a"}, Insecure: true, DialOptions: []grpc.DialOption{
					grpc.WithContextDialer(func(ctx context.Context, name string) (net.Conn, error) {
						if dials.Add(1) == test.refusesDial {
							return nil, errRefused
						}
						return w.dial(ctx, name)
					})}})
				if err != nil || c.Ready(t.Context()) != nil {
					t.Fatal(err)
				}
				defer c.Close()
				if f.Before = test.fault; test.refusesDial > 0 {
					stop()
					w.serve(t, "a", f)
					synctest.Wait()
				}
				if _, err := c.Count(t.Context(), kv.All()); (err != nil) != test.fails || dials.Load() > test.maxDials {
					t.Errorf("got %v after %d connections", err, dials.Load())
				}
			})
		})
	}
}

func TestCallIsResentBehindProxy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := kvtest.NewFake()
		var requests atomic.Int32
		f.Before = func(ctx context.Context, op string) error {
			if op == "Write" && requests.Add(1) == 1 { // the proxy has chosen a member that is cut off
				<-ctx.Done()
				return kv.ErrNoLeader
			}
			return nil
		}
		if sum, err := behind(t, f, &http.Server{}, passes).Add(t.Context(), "n", 1); sum != 1 || err != nil || requests.Load() != 2 {
			t.Errorf("got %d and %v after %d requests", sum, err, requests.Load())
		}
	})
}

func TestRemoteScanBeginsSmall(t *testing.T) {
	c, f := one(t, Config{})
	for n := range 3 * firstPage {
		f.Set(t.Context(), fmt.Sprint(n), nil)
	}
	var read atomic.Int32
	f.Between = func(context.Context, int) error { read.Add(1); return nil }
	for range c.Scan(t.Context(), kv.All()) {
		break
	}
	early, all := read.Load(), 0
	for _, err := range c.Scan(t.Context(), kv.All()) {
		if all++; err != nil {
			t.Fatal(err)
		}
	}
	if early > firstPage+1 || all != 3*firstPage {
		t.Errorf("a loop that was left has read %d items, and a whole one has yielded %d", early, all)
	}
}

func TestSlowLoopAsksForTheRestEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, f := one(t, Config{})
		for n := range 2 * firstPage {
			f.Set(t.Context(), fmt.Sprint(n), nil)
		}
		for _, leaves := range []bool{true, false} {
			n, before := 0, f.Calls("Scan")
			for _, err := range c.Scan(t.Context(), kv.All()) {
				if time.Sleep(time.Second); err != nil || f.Calls("Scan") != before+2 {
					t.Fatalf("item %d: %v, after %d requests", n, err, f.Calls("Scan")-before)
				}
				if n++; leaves {
					break
				}
			}
			if !leaves && n != 2*firstPage {
				t.Errorf("got %d items", n)
			}
		}
	})
}

// A proxy may reset a call just when its deadline passes, or when the client gives it up.
func TestResetAtTheEndOfACall(t *testing.T) {
	reset := func(ctx context.Context, _ string, _, _ any, _ *grpc.ClientConn, _ grpc.UnaryInvoker, _ ...grpc.CallOption) error {
		<-ctx.Done()
		return status.Error(codes.Internal, "stream terminated by RST_STREAM with error code: INTERNAL_ERROR")
	}
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		w.serve(t, "a", kvtest.NewFake())
		c := w.client(t, Config{DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(reset)}}, "a")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second/2)
		defer cancel()
		if _, err := c.Count(ctx, kv.All()); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Count returns %v, want a timeout", err)
		}
	})
}
