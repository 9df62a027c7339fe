package netlimit

import (
	"context"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/transport/memnet"
)

// echoService has the unary method Echo, and streams that wait for their end without reading further.
var echoService = grpc.ServiceDesc{
	ServiceName: "test",
	Methods:     []grpc.MethodDesc{{MethodName: "Echo", Handler: echo}},
	Streams: []grpc.StreamDesc{
		{StreamName: "Ignore", ClientStreams: true, Handler: awaitEnd},
		{StreamName: "Watch", ServerStreams: true, Handler: func(_ any, s grpc.ServerStream) error {
			if err := s.RecvMsg(new(wrapperspb.BytesValue)); err != nil {
				return err
			}
			return awaitEnd(nil, s)
		}},
		{StreamName: "Collect", ClientStreams: true, Handler: func(_ any, s grpc.ServerStream) error {
			for s.RecvMsg(new(wrapperspb.BytesValue)) == nil {
			}
			return awaitEnd(nil, s)
		}},
	},
}

func echo(_ any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
	request := new(wrapperspb.BytesValue)
	if err := decode(request); err != nil {
		return nil, err
	}
	return intercept(ctx, request, &grpc.UnaryServerInfo{}, func(context.Context, any) (any, error) { return request, nil })
}

func awaitEnd(_ any, s grpc.ServerStream) error {
	<-s.Context().Done()
	return nil
}

// serveEcho starts a real server with echoService, and makes a first call.
func serveEcho(t testing.TB, opts ...grpc.ServerOption) (*Listener, *grpc.ClientConn) {
	network := memnet.New()
	raw, err := network.Listen("server:1")
	if err != nil {
		t.Fatal(err)
	}
	srv := grpc.NewServer(append(ServerOptions(func(string) bool { return false }), opts...)...)
	srv.RegisterService(&echoService, nil)
	t.Cleanup(srv.Stop)
	l := New(raw, 0)
	go srv.Serve(l)
	cc, err := grpc.NewClient("passthrough:///server:1", grpc.WithContextDialer(network.Dialer("client")),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cc.Close() })
	if err := invoke(cc, "Echo", 0); err != nil {
		t.Fatal(err)
	}
	return l, cc
}

func invoke(cc *grpc.ClientConn, method string, n int, opts ...grpc.CallOption) error {
	return cc.Invoke(context.Background(), "/test/"+method, wrapperspb.Bytes(make([]byte, n)), new(wrapperspb.BytesValue), opts...)
}

// sendOne begins a call, and sends a message of n bytes without saying that it is the last.
func sendOne(t *testing.T, cc *grpc.ClientConn, method string, n int) (s grpc.ClientStream, cancel func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	s, err := cc.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true}, "/test/"+method)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.SendMsg(wrapperspb.Bytes(make([]byte, n))); err != nil && err != io.EOF {
		t.Fatal(err)
	}
	go s.RecvMsg(new(wrapperspb.BytesValue)) // so that the stream's context ends with the call
	synctest.Wait()
	return s, cancel
}

// onLarge returns an interceptor that runs before those of ServerOptions. It passes all calls with a
// request above 1,000 bytes to handle.
func onLarge(handle func(next func() (any, error)) (any, error)) grpc.ServerOption {
	return grpc.UnaryInterceptor(func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
		if len(request.(*wrapperspb.BytesValue).Value) <= 1000 {
			return next(ctx, request)
		}
		return handle(func() (any, error) { return next(ctx, request) })
	})
}

var errRefused = status.Error(codes.PermissionDenied, "refused")

// The stream keeps the listener from forgetting old bytes, so each call has to settle its own.
func TestEndedCallsLeaveNothingBesideStream(t *testing.T) {
	for name, c := range map[string]struct {
		option grpc.ServerOption
		want   codes.Code
	}{
		"request refused": {onLarge(func(func() (any, error)) (any, error) { return nil, errRefused }), codes.PermissionDenied},
		"response refused": {onLarge(func(next func() (any, error)) (any, error) {
			next()
			return nil, errRefused
		}), codes.PermissionDenied},
		"response replaced": {onLarge(func(next func() (any, error)) (any, error) {
			_, err := next()
			return wrapperspb.Bytes(nil), err
		}), codes.OK},
		"response too large": {grpc.MaxSendMsgSize(50), codes.ResourceExhausted},
	} {
		for _, compressor := range []string{"identity", gzip.Name} {
			t.Run(name+", "+compressor, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					l, cc := serveEcho(t, c.option)
					sendOne(t, cc, "Collect", 0)
					for range 5 {
						if err := invoke(cc, "Echo", 500_000, grpc.UseCompressor(compressor)); status.Code(err) != c.want {
							t.Fatalf("%v, want %v", err, c.want)
						}
					}
					synctest.Wait()
					if in, out := l.unfinished.Load(), l.unread.Load(); in > progressBytes || out != 0 {
						t.Errorf("%d bytes of requests and %d of responses are still counted", in, out)
					}
				})
			})
		}
	}
}

// withholding sends no message that a handler passes to it.
type withholding struct{ grpc.ServerStream }

func (withholding) SendMsg(any) error { return nil }

func TestWithheldResponsesLeaveNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		filter := grpc.StreamInterceptor(func(srv any, s grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler) error {
			return next(srv, withholding{s})
		})
		l, cc := serveHandler(t, func(_ any, s grpc.ServerStream) error {
			if err := s.SendMsg(wrapperspb.String(strings.Repeat("x", 100_000))); err != nil {
				return err
			}
			return awaitEnd(nil, s)
		}, filter)
		sendOne(t, cc, "Follow", 0)
		if n := l.unread.Load(); n != 0 {
			t.Errorf("%d bytes of responses are counted", n)
		}
	})
}

// gRPC reports no size for these requests.
func TestDroppedRequestsDoNotAddUp(t *testing.T) {
	const size = 200_000
	for name, method := range map[string]string{"too large": "Echo", "unknown method": "Newer", "never received": "Ignore"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, cc := serveEcho(t, grpc.MaxRecvMsgSize(size/2))
				for _, receivedAll := range []string{"Watch", "Collect"} {
					s, _ := sendOne(t, cc, receivedAll, 0)
					s.CloseSend()
				}
				cancelLast := func() {}
				for range 30 {
					_, cancel := sendOne(t, cc, method, size)
					cancelLast() // the calls overlap, as on a busy connection
					cancelLast = cancel
					time.Sleep(time.Second)
				}
				if n := l.unfinished.Load(); n > 5*size {
					t.Errorf("%d of 30 requests are still counted", n/size)
				}
			})
		})
	}
}

func TestDroppedRequestsCloseNoConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, cc := serveEcho(t)
		watch, _ := sendOne(t, cc, "Watch", 0)
		watch.CloseSend()
		ctx, cancel := context.WithCancel(t.Context())
		for range maxUnfinished>>20 + 5 {
			_, cancel := sendOne(t, cc, "Ignore", 1<<20)
			context.AfterFunc(ctx, cancel)
			time.Sleep(relieveEvery)
		}
		cancel()
		time.Sleep(2 * silentAfter)
		if n, err := l.unfinished.Load(), watch.Context().Err(); n > maxUnfinished || err != nil {
			t.Errorf("%d MiB are counted, and the watch has the error %v", n>>20, err)
		}
	})
}

func TestHeldRequestsStayCounted(t *testing.T) {
	for _, method := range []string{"Echo", "Watch", "Ignore"} {
		synctest.Test(t, func(t *testing.T) {
			l, cc := serveEcho(t)
			sendOne(t, cc, method, 1<<20)
			for range 10 {
				time.Sleep(time.Second)
				if err := invoke(cc, "Echo", 0); err != nil {
					t.Fatal(err)
				}
			}
			if n := l.unfinished.Load(); n < 1_000_000 {
				t.Errorf("%s: %d bytes are counted, want about 1 MiB", method, n)
			}
		})
	}
}

// The end of a call waits behind its responses, and gRPC keeps accepting its requests until then.
func TestRequestsAfterUnreadEndStayCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, cc := serveHandler(t, func(_ any, s grpc.ServerStream) error {
			return s.SendMsg(wrapperspb.Bytes(make([]byte, 200_000)))
		})
		s, err := cc.NewStream(t.Context(), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/test/Talk")
		for i := 0; i < 10 && err == nil; i++ {
			time.Sleep(time.Second)
			err = s.SendMsg(wrapperspb.Bytes(make([]byte, 100_000)))
		}
		if n := countedLater(l); err != nil || n < 1_000_000 {
			t.Errorf("%d bytes are counted, want 1 MB: %v", n, err)
		}
		for err == nil {
			err = s.RecvMsg(new(wrapperspb.BytesValue))
		}
		if n := countedLater(l); err != io.EOF || n != 0 {
			t.Errorf("%d bytes are counted after the client has read the end: %v", n, err)
		}
	})
}

// gRPC cannot end a call while it cannot write.
func TestRequestsDuringBlockedWriteStayCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New(&pipes{}, 10)
		client, server, _ := connectPipe(t, l)
		server.arrivals.end(0) // the stream of connectPipe
		go server.Write([]byte("x"))
		synctest.Wait()
		server.received(1 << 20)
		if n := countedLater(l); n != 1<<20 {
			t.Errorf("%d bytes are counted, want 1 MiB", n)
		}
		client.Read(make([]byte, 1))
		if n := countedLater(l); n != 0 {
			t.Errorf("%d bytes are counted after the write", n)
		}
	})
}

// countedLater returns the size of the incomplete requests, once l has forgotten all that it can.
func countedLater(l *Listener) int64 {
	for range 4 {
		time.Sleep(relieveEvery)
		l.judge()
	}
	return l.unfinished.Load()
}

func TestCallsThatNeverEndAreLimited(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		l, cc := serveEcho(t)
		first, _ := sendOne(t, cc, "Echo", 0)
		for sent := 0; first.Context().Err() == nil; sent++ {
			if sent > maxBurst>>20+10 {
				t.Fatalf("the connection is open with %d MiB of requests, of which %d are counted", sent, l.unfinished.Load()>>20)
			}
			sendOne(t, cc, "Echo", 1<<20)
			time.Sleep(crowdedFor / 4)
		}
	})
}

func TestRequestsMayWaitInTheFirstInterceptor(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		_, cc := serveEcho(t, onLarge(func(func() (any, error)) (any, error) {
			time.Sleep(3 * crowdedFor)
			return nil, errRefused
		}))
		time.Sleep(relieveEvery) // so that the listener looks at its connections
		errs := make(chan error)
		const calls = 200 // more than half of the listener's limit
		for range calls {
			go func() { errs <- invoke(cc, "Echo", 1<<20) }()
		}
		answered := 0
		for range calls {
			if status.Code(<-errs) == codes.PermissionDenied {
				answered++
			}
		}
		if answered != calls {
			t.Errorf("%d of %d calls have got the interceptor's answer", answered, calls)
		}
	})
}

func BenchmarkSmallCalls(b *testing.B) {
	_, cc := serveEcho(b)
	b.ReportAllocs()
	b.SetParallelism(32)
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			if err := invoke(cc, "Echo", 100); err != nil {
				b.Error(err)
			}
		}
	})
}

func TestResponseAfterTheEndLeavesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, cc := serveEcho(t, onLarge(func(next func() (any, error)) (any, error) {
			time.AfterFunc(time.Second, func() { next() })
			return nil, errRefused
		}))
		if err := invoke(cc, "Echo", 50_000); status.Code(err) != codes.PermissionDenied {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		if n := l.unread.Load(); n != 0 {
			t.Errorf("%d bytes of responses are still counted", n)
		}
	})
}

// A response that gRPC has dropped looks unread. The status of another call does not wait behind it.
func TestUploadEndsBesideDroppedResponse(t *testing.T) {
	_, server, ctx := connectPipe(t, New(&pipes{}, 10))
	if err := server.answer(wrapperspb.Bytes(make([]byte, 1<<20))); err != nil {
		t.Fatal(err)
	}
	upload := &call{Context: ctx, conn: server}
	upload.begin(true)
	upload.end()
	if server.ending.Load() {
		t.Error("the upload's dropped requests stay counted")
	}
}
