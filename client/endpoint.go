package client

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/peer"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/base/dial"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/codec/wireerr"
	"github.com/replkv/replkv/kv"
)

// connectPatience is how long to wait for a connection to an endpoint before trying the next one.
// If there is no next one, the client waits until the call's deadline.
const connectPatience = 2 * time.Second

// endpoint is the server of a single member.
type endpoint struct {
	addr string
	tls  bool
	conn *grpc.ClientConn
	rpc  services
	why  atomic.Pointer[errUnreachable] // why the latest connection attempt failed
}

// services contains the gRPC clients for the services of an endpoint.
type services struct {
	replkvv1.KVClient
	replkvv1.LeaseClient
	replkvv1.ClusterClient
}

func newEndpoint(addr string, tls bool, opts []grpc.DialOption) (*endpoint, error) {
	conn, err := grpc.NewClient(dial.Target(addr), opts...)
	if err != nil {
		return nil, err
	}
	return &endpoint{addr: addr, tls: tls, conn: conn, rpc: services{replkvv1.NewKVClient(conn), replkvv1.NewLeaseClient(conn), replkvv1.NewClusterClient(conn)}}, nil
}

// failed reports whether the latest connection attempt failed.
func (e *endpoint) failed() bool { return e.conn.GetState() == connectivity.TransientFailure }

// connect waits for a connection, but no longer than patience. An RPC could also wait for the
// connection, but its error would not say whether the request was sent, or which member is slow to
// connect.
func (e *endpoint) connect(ctx context.Context, patience time.Duration) error {
	caller := ctx
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if e.failed() {
		// The state changes only when an attempt succeeds, and the next attempt starts within half a
		// second. gRPC's ResetConnectBackoff would start one immediately, but it has a data race that can
		// crash the process.
		again, cancel := context.WithTimeout(ctx, connectPatience)
		e.conn.WaitForStateChange(again, connectivity.TransientFailure)
		cancel()
	}
	for {
		state := e.conn.GetState()
		switch state {
		case connectivity.Ready:
			return nil
		case connectivity.TransientFailure, connectivity.Shutdown:
			return e.unreachable(caller)
		case connectivity.Idle:
			e.conn.Connect()
		}
		if !e.conn.WaitForStateChange(ctx, state) {
			return e.unreachable(caller)
		}
	}
}

// call makes one RPC. Its ctx is canceled when it returns. It passes opts to the generated client,
// except for streams, because gRPC may still use a stream's options after call has returned.
type call func(ctx context.Context, s services, opts ...grpc.CallOption) error

// try makes the RPC and decodes its error. If gRPC never assigned a stream to the request, it was
// never sent and therefore not executed. gRPC itself retries requests that the server has not
// processed.
func (e *endpoint) try(ctx context.Context, fn call) *kv.Error {
	var sentTo peer.Peer
	err := fn(ctx, e.rpc, grpc.Peer(&sentTo))
	if err == nil {
		return nil
	}
	out := *wireerr.FromStatus(err).(*kv.Error) // always a *kv.Error here
	if sentTo.Addr == nil {
		out.Outcome = kv.OutcomeNotDone
	}
	return &out
}

// callPatience is how long a call may take before the client checks whether the endpoint still
// works. The check itself may take just as long.
const callPatience = time.Second

// attempt is like try, but gives up if the endpoint no longer works while another one does. It then
// returns that other endpoint along with the error. A slow call alone is no reason to give up: the
// server may be busy, and no member responds during an election. The first check takes place after
// patience or callPatience, whichever is shorter.
func (e *endpoint) attempt(ctx context.Context, others []*endpoint, patience time.Duration, fn call) (*endpoint, *kv.Error) {
	if len(others) == 0 {
		return nil, e.try(ctx, fn)
	}
	patience = max(time.Millisecond, min(patience, callPatience))
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	check := time.AfterFunc(patience, func() {
		for ctx.Err() == nil {
			if firstWorking(ctx, patience, e) == nil {
				if better := firstWorking(ctx, patience, others...); better != nil {
					cancel(silentError{fmt.Errorf("%w: no response from %s", kv.ErrNoLeader, e.addr), better})
				}
			}
			wait.Pause(ctx, nil, callPatience)
		}
	})
	defer check.Stop()
	err := e.try(ctx, fn)
	silent, ok := context.Cause(ctx).(silentError)
	if !ok || err == nil || !errors.Is(err, context.Canceled) {
		return nil, err
	}
	return silent.better, &kv.Error{Outcome: err.Outcome, Err: silent.error}
}

// silentError is the reason given when a call to an endpoint that no longer works is canceled.
type silentError struct {
	error
	better *endpoint // an endpoint that works
}

// firstWorking reads the revision from all endpoints, because a member can answer this request only
// if it can reach the leader. It returns the first endpoint that responds, or nil if none does in
// time.
func firstWorking(ctx context.Context, patience time.Duration, endpoints ...*endpoint) *endpoint {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	answers := make(chan *endpoint, len(endpoints))
	for _, e := range endpoints {
		go func() {
			err := e.try(ctx, func(ctx context.Context, s services, opts ...grpc.CallOption) error {
				_, err := s.Revision(ctx, &replkvv1.RevisionRequest{}, opts...)
				return err
			})
			if err != nil && (unavailable(err) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)) {
				e = nil
			}
			answers <- e
		}()
	}
	for range endpoints {
		if e := <-answers; e != nil {
			return e
		}
	}
	return nil
}
