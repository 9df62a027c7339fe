package client

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv/kv"
)

// This file marks the errors of rate limiters and token sources, so that loops outlast them. See
// package retry.

// passingError has the text and the gRPC status of its cause, and matches the same errors.
type passingError struct{ error }

func (p passingError) Unwrap() error { return p.error }
func (passingError) Passing() bool   { return true }

func (p passingError) GRPCStatus() *status.Status {
	if s, ok := status.FromError(p.error); ok {
		return s
	}
	return nil
}

// aboutSize matches what gRPC and the members say about a message that is too large. That has the
// same code as a rate limiter's refusal, so only the text tells them apart.
var aboutSize = regexp.MustCompile(`message.* (larger than max|too large|exceeds max)|request less at a time`)

// markingConn marks the errors of token sources. Unlike an interceptor, it sees the errors of all
// interceptors.
type markingConn struct {
	conn *grpc.ClientConn
	// sent is true once the client's credentials have let a request pass. Until then, they are
	// probably set up wrongly, and their error should end a loop.
	sent *atomic.Bool
}

// markUnsent is for the error of a request that has not left the process. An interceptor's error
// without the code Unauthenticated stays as it is, because it may forbid the call for good.
func (m markingConn) markUnsent(err error) error {
	if err == nil || !m.sent.Load() || errors.As(err, new(*kv.Error)) {
		return err
	}
	if status.Code(err) == codes.Unauthenticated || strings.Contains(err.Error(), "per-RPC creds failed") {
		return passingError{err}
	}
	return err
}

func (m markingConn) Invoke(ctx context.Context, method string, req, res any, opts ...grpc.CallOption) error {
	var sentTo peer.Peer
	err := m.conn.Invoke(ctx, method, req, res, append(slices.Clip(opts), grpc.Peer(&sentTo))...)
	if sentTo.Addr == nil {
		return m.markUnsent(err)
	}
	m.sent.Store(true)
	return err
}

func (m markingConn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	stream, err := m.conn.NewStream(ctx, desc, method, opts...)
	if err != nil {
		return nil, m.markUnsent(err)
	}
	m.sent.Store(true)
	return stream, nil
}
