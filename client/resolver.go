package client

import (
	"context"
	"time"

	"google.golang.org/grpc/resolver"

	"github.com/replkv/replkv/internal/base/wait"
)

// lookUpPause is the least time between two look-ups of an endpoint's name.
const lookUpPause = time.Second

// promptDNS is gRPC's DNS resolver, but looks a name up again soon after a connection or a look-up
// has failed. gRPC's own would wait for 30 s or more, although a member that has moved is usually
// found at once. That time is a global setting, so promptDNS replaces the resolver instead.
type promptDNS struct{ resolver.Builder }

func (b promptDNS) Build(target resolver.Target, cc resolver.ClientConn, opts resolver.BuildOptions) (resolver.Resolver, error) {
	r := &promptResolver{ClientConn: cc, answered: make(chan struct{}, 1), outdated: make(chan struct{}, 1), ended: make(chan struct{})}
	build := func() (resolver.Resolver, error) { return b.Builder.Build(target, r, opts) }
	first, err := build()
	if err != nil {
		return nil, err
	}
	var ctx context.Context
	ctx, r.stop = context.WithCancel(context.Background())
	go r.run(ctx, first, build)
	return r, nil
}

// promptResolver stands between a connection and a series of resolvers.
type promptResolver struct {
	resolver.ClientConn
	answered, outdated chan struct{} // capacity 1
	stop               context.CancelFunc
	ended              chan struct{} // closed when run has returned
}

func (r *promptResolver) run(ctx context.Context, current resolver.Resolver, build func() (resolver.Resolver, error)) {
	defer close(r.ended)
	for err := error(nil); err == nil; current, err = build() {
		for _, event := range []<-chan struct{}{r.answered, r.outdated} { // a slow look-up must not be cut short
			select {
			case <-event:
			case <-ctx.Done():
			}
		}
		wait.Pause(ctx, nil, lookUpPause)
		current.Close()
		if ctx.Err() != nil {
			return
		}
		select {
		case <-r.answered: // a retry of the closed resolver
		default:
		}
	}
}

func (r *promptResolver) UpdateState(s resolver.State) error {
	defer wait.Wake(r.answered)
	err := r.ClientConn.UpdateState(s)
	if err != nil { // the name has no addresses
		wait.Wake(r.outdated)
	}
	return err
}

func (r *promptResolver) ReportError(err error) {
	r.ClientConn.ReportError(err)
	wait.Wake(r.answered)
	wait.Wake(r.outdated)
}

func (r *promptResolver) ResolveNow(resolver.ResolveNowOptions) { wait.Wake(r.outdated) }

func (r *promptResolver) Close() {
	r.stop()
	<-r.ended
}
