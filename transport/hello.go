package transport

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	grpcpeer "google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv/internal/rpc/wire"
	"github.com/replkv/replkv/transport/peerpb"
)

// Hello asks the member at addr for its identity. The member may belong to any cluster.
func (t *Transport) Hello(ctx context.Context, addr string) (id Identity, resp *peerpb.HelloResponse, err error) {
	id, err = t.ask(ctx, addr, func(ctx context.Context, c peerpb.PeerClient, opts ...grpc.CallOption) (err error) {
		resp, err = c.Hello(ctx, &peerpb.HelloRequest{}, opts...)
		return err
	})
	return id, resp, err
}

// Join asks the member at addr to add this member to its cluster.
func (t *Transport) Join(ctx context.Context, addr string, m *peerpb.JoinRequest) (id Identity, resp *peerpb.JoinResponse, err error) {
	id, err = t.ask(ctx, addr, func(ctx context.Context, c peerpb.PeerClient, opts ...grpc.CallOption) (err error) {
		resp, err = c.Join(ctx, m, opts...)
		return err
	})
	return id, resp, err
}

// Change asks the leader to change the cluster. Some changes wait for a member to catch up, so a
// later deadline in ctx overrides Timeouts.Request.
func (t *Transport) Change(ctx context.Context, id, addr string, m *peerpb.ChangeRequest) (resp *peerpb.ChangeResponse, err error) {
	err = t.call(ctx, id, addr, laneControl, t.longRequest(ctx), func(ctx context.Context, cc *grpc.ClientConn) error {
		resp, err = peerpb.NewPeerClient(cc).Change(ctx, m)
		return err
	})
	return resp, peerError(err)
}

// longRequest returns the timeout of a request that may last until its caller's deadline.
func (t *Transport) longRequest(ctx context.Context) time.Duration {
	if end, ok := ctx.Deadline(); ok {
		return max(t.cfg.Timeouts.Request, time.Until(end))
	}
	return t.cfg.Timeouts.Request
}

// Leases asks the leader to describe leases or to keep them alive.
func (t *Transport) Leases(ctx context.Context, id, addr string, m *peerpb.LeasesRequest) (resp *peerpb.LeasesResponse, err error) {
	err = t.call(ctx, id, addr, laneControl, t.cfg.Timeouts.Request, func(ctx context.Context, cc *grpc.ClientConn) error {
		resp, err = peerpb.NewPeerClient(cc).Leases(ctx, m)
		return err
	})
	return resp, peerError(err)
}

// ask makes an RPC to the member at addr and returns the identity of the member that responded.
func (t *Transport) ask(ctx context.Context, addr string, rpc func(context.Context, peerpb.PeerClient, ...grpc.CallOption) error) (id Identity, err error) {
	defer func() {
		if id.Addr == addr || err != nil && !wire.Answered(err) {
			return
		}
		if p, err := t.peer("", addr); err == nil { // the name may be stale, or resolve to several members
			p.redial(laneControl, p.current(laneControl))
		}
	}()
	err = t.call(ctx, "", addr, laneControl, t.cfg.Timeouts.Request, func(ctx context.Context, cc *grpc.ClientConn) error {
		var header metadata.MD
		var p grpcpeer.Peer
		if err := rpc(ctx, peerpb.NewPeerClient(cc), grpc.Header(&header), grpc.Peer(&p)); err != nil {
			return err
		}
		var present bool
		var err error
		id, present, err = t.parseIdentity(header)
		if err == nil && !present {
			err = errors.New("the peer sent no identity")
		}
		if err == nil && !t.cfg.Insecure {
			err = t.checkCertificate(grpcpeer.NewContext(ctx, &p), id.From)
		}
		if err != nil {
			return status.Errorf(codes.Unauthenticated, "%s: %v", addr, err)
		}
		return nil
	})
	if err != nil {
		return Identity{}, peerError(err)
	}
	return id, nil
}
