package client

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/testkit/kvtest"
)

// ownCodec is the codec of an application. It counts the requests that it has encoded.
type ownCodec struct {
	codec
	requests atomic.Int64
}

func (*ownCodec) Name() string { return "own" }

func (c *ownCodec) Marshal(v any) (mem.BufferSlice, error) {
	if _, ok := v.(*replkvv1.RevisionRequest); ok {
		c.requests.Add(1)
	}
	return c.codec.Marshal(v)
}

var appCodec = new(ownCodec)

func init() { encoding.RegisterCodecV2(appCodec) }

func TestCodecOfTheApplicationWins(t *testing.T) {
	if len(codecOptions()) == 0 {
		t.Error("the client takes gRPC's codec for that of an application")
	}
	for name, opts := range map[string][]grpc.CallOption{
		"none":    nil,
		"forced":  {grpc.ForceCodecV2(appCodec)},
		"by name": {grpc.CallContentSubtype("own")},
	} {
		want := "application/grpc"
		if opts != nil {
			want += "+own"
		}
		w := newWorld()
		w.serve(t, "a", kvtest.NewFake(), grpc.UnaryInterceptor(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
			if got := metadata.ValueFromIncomingContext(ctx, "content-type"); !slices.Equal(got, []string{want}) {
				t.Errorf("%s: the content type is %q, want %q", name, got, want)
			}
			return next(ctx, req)
		}))
		appCodec.requests.Store(0)
		c := w.client(t, Config{DialOptions: []grpc.DialOption{grpc.WithDefaultCallOptions(opts...)}}, "a")
		_, err := c.Revision(t.Context())
		if used := appCodec.requests.Load() > 0; err != nil || used != (opts != nil) {
			t.Errorf("%s: Revision returned %v, and used the application's codec: %t; want nil and %t", name, err, used, opts != nil)
		}
	}
}
