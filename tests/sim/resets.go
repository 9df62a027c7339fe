package sim

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// resets ends the calls of remote clients as a proxy does: streams after a while, and now and then
// a call that has been executed.
type resets struct {
	r   *run
	mu  sync.Mutex // protects the field below
	rng *rand.Rand
}

func (p *resets) options() []grpc.ServerOption {
	return []grpc.ServerOption{grpc.UnaryInterceptor(p.unary), grpc.StreamInterceptor(p.stream)}
}

func (p *resets) intN(n int) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.rng.IntN(n)
}

// reset returns what gRPC makes of a reset by nginx or by HAProxy.
func (p *resets) reset() error {
	if p.r.count(countResets); p.intN(2) == 0 {
		return status.Error(codes.Internal, "stream terminated by RST_STREAM with error code: INTERNAL_ERROR")
	}
	return status.Error(codes.Canceled, "stream terminated by RST_STREAM with error code: CANCEL")
}

func (p *resets) unary(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	res, err := next(ctx, req)
	if p.intN(30) == 0 {
		return nil, p.reset()
	}
	return res, err
}

// limitedStream ends with its own context.
type limitedStream struct {
	grpc.ServerStream
	ctx context.Context
}

func (s limitedStream) Context() context.Context { return s.ctx }

func (p *resets) stream(srv any, s grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler) error {
	ctx, cancel := context.WithCancel(s.Context())
	defer cancel()
	defer time.AfterFunc(time.Duration(1+p.intN(8000))*time.Millisecond, cancel).Stop()
	err := next(srv, limitedStream{s, ctx})
	if ctx.Err() != nil && s.Context().Err() == nil {
		return p.reset()
	}
	return err
}
