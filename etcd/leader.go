package etcd

import (
	"context"
	"math"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// shortTimeout is how long a call that must work without a quorum tries to reach one.
const shortTimeout = time.Second

// timing contains what etcd derives from its election timeout.
type timing struct {
	// leader is how long a call that requires a leader waits for one. The member may have just started, or the leader
	// may be stopping.
	leader time.Duration
	// noLeader is how long a stream continues without a leader if its client requires one.
	noLeader time.Duration
	// request is how long a serializable read waits for a member that lags behind. After that, the client can try
	// another member.
	request time.Duration
	minTTL  int64 // in seconds
}

func timingOf(election time.Duration) timing {
	return timing{leader: max(election, time.Second), noLeader: 3 * election, request: 5*time.Second + 2*election, minTTL: int64(math.Ceil(1.5 * election.Seconds()))}
}

// limited hides the deadline of a call, so that the store applies its RequestTimeout. The client can
// then try another member before its own deadline.
type limited struct{ context.Context }

func (limited) Deadline() (_ time.Time, ok bool) { return }

// registrar registers services whose calls cannot bypass Options.Authorize, and fail early while
// this member cannot reach a quorum.
type registrar struct {
	grpc.ServiceRegistrar
	*server
}

func (r registrar) RegisterService(d *grpc.ServiceDesc, service any) {
	desc := *d
	desc.Methods, desc.Streams = slices.Clone(d.Methods), slices.Clone(d.Streams)
	for i, m := range d.Methods {
		desc.Methods[i].Handler = func(service any, ctx context.Context, decode func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error) {
			return m.Handler(service, ctx, decode, func(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
				call := func(ctx context.Context, req any) (resp any, err error) {
					ctx, user := r.beginCall(ctx)
					done := r.auditCall(ctx, m.MethodName, req, user)
					defer func() { done(resp, err) }()
					err = r.authorized(ctx, m.MethodName, func(ctx context.Context) (err error) {
						resp, err = r.unary(ctx, req, next)
						return err
					})
					if err != nil {
						return nil, r.logLimit(m.MethodName, err)
					}
					return resp, nil
				}
				if interceptor == nil {
					return call(ctx, req)
				}
				return interceptor(ctx, req, info, call)
			})
		}
	}
	for i, s := range d.Streams {
		desc.Streams[i].Handler = func(service any, stream grpc.ServerStream) error {
			ctx, _ := r.beginCall(stream.Context())
			if slices.Contains(endless, s.StreamName) {
				var cancel context.CancelFunc
				ctx, cancel = r.whileServed(ctx)
				defer cancel()
			}
			err := r.authorized(ctx, s.StreamName, func(ctx context.Context) error {
				return r.logLimit(s.StreamName, r.stream(service, streamWith{stream, ctx}, s.Handler))
			})
			r.auditRefusal(ctx, s.StreamName, nil, err)
			return err
		}
	}
	r.ServiceRegistrar.RegisterService(&desc, service)
}

// endless are the streams that do not end by themselves.
var endless = []string{"Watch", "LeaseKeepAlive", "Observe"}

// whileServed returns a context that also ends when clients should move to other members.
func (s *server) whileServed(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(s.served, func() { cancel(rpctypes.ErrGRPCStopped) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

func (s *server) unary(ctx context.Context, req any, next grpc.UnaryHandler) (any, error) {
	if requiresLeader(ctx) {
		if err := s.awaitLeader(ctx); err != nil {
			return nil, err
		}
	}
	return next(limited{ctx}, req)
}

func (s *server) stream(service any, stream grpc.ServerStream, next grpc.StreamHandler) error {
	if !requiresLeader(stream.Context()) {
		return next(service, stream)
	}
	if err := s.awaitLeader(stream.Context()); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	go s.cancelWithoutLeader(ctx, cancel)
	return next(service, streamWith{stream, ctx})
}

// streamWith is a stream with another context.
type streamWith struct {
	grpc.ServerStream
	ctx context.Context
}

func (s streamWith) Context() context.Context { return s.ctx }

func requiresLeader(ctx context.Context) bool {
	v := metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataRequireLeaderKey)
	return len(v) > 0 && v[0] == rpctypes.MetadataHasLeader
}

func (s *server) awaitLeader(ctx context.Context) error {
	if s.currentTerm().hasLeader {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, s.timing.leader, rpctypes.ErrGRPCNoLeader)
	defer cancel()
	return grpcError(ctx, s.db.Ready(ctx))
}

// cancelWithoutLeader cancels ctx once there has been no leader for timing.noLeader.
func (s *server) cancelWithoutLeader(ctx context.Context, cancel context.CancelCauseFunc) {
	tick := time.NewTicker(s.timing.noLeader / 3)
	defer tick.Stop()
	for seen := time.Now(); time.Since(seen) < s.timing.noLeader; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if s.currentTerm().hasLeader {
			seen = time.Now()
		}
	}
	cancel(rpctypes.ErrGRPCNoLeader)
}
