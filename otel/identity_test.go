package replkvotel_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/replkvtest"
)

type userKey struct{}

// tracedUser has all methods of a span.
type tracedUser struct {
	trace.Span
	name string
}

// TestOnlySpansAreExemptFromIdentity pins the name of OpenTelemetry's key, by which package client
// recognizes it.
func TestOnlySpansAreExemptFromIdentity(t *testing.T) {
	const callers, rounds = 24, 20
	for name, c := range map[string]struct {
		key    any
		value  func(span trace.Span, user string) tracedUser
		shares bool
	}{
		"a user beside the span":             {userKey{}, func(_ trace.Span, user string) tracedUser { return tracedUser{name: user} }, true},
		"a user that embeds the span":        {userKey{}, func(span trace.Span, user string) tracedUser { return tracedUser{span, user} }, false},
		"a key with a type of OpenTelemetry": {trace.SpanKindClient, func(_ trace.Span, user string) tracedUser { return tracedUser{name: user} }, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var requests, wrong, untraced atomic.Int64
				cfg := replkvtest.ClientConfig(replkvtest.Open(t))
				cfg.DialOptions = append(cfg.DialOptions, grpc.WithChainUnaryInterceptor(
					func(ctx context.Context, method string, req, res any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
						requests.Add(1)
						time.Sleep(time.Millisecond)
						if !trace.SpanFromContext(ctx).IsRecording() {
							untraced.Add(1)
						}
						user, _ := ctx.Value(c.key).(tracedUser)
						for _, key := range req.(*replkvv1.GetManyRequest).GetKeys() {
							if string(key) != user.name {
								wrong.Add(1)
							}
						}
						return invoke(ctx, method, req, res, conn, opts...)
					}))
				store, err := client.Dial(cfg)
				if err != nil {
					t.Fatal(err)
				}
				defer store.Close()
				tracer := sdktrace.NewTracerProvider().Tracer("test")
				var wg sync.WaitGroup
				for i := range callers {
					wg.Go(func() {
						user := fmt.Sprint("user", i%2)
						for range rounds {
							ctx, span := tracer.Start(t.Context(), "call")
							store.Get(context.WithValue(ctx, c.key, c.value(span, user)), user) // the key does not exist
							span.End()
						}
					})
				}
				wg.Wait()
				if wrong.Load() > 0 || untraced.Load() > 0 {
					t.Errorf("%d calls have run as another user, and %d requests without a span", wrong.Load(), untraced.Load())
				}
				if shared := requests.Load() < callers*rounds; shared != c.shares {
					t.Errorf("%d calls have taken %d requests", callers*rounds, requests.Load())
				}
			})
		})
	}
}
