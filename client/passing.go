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

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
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

// sentMethods records for which methods a client's credentials and interceptors have let a request
// pass. If they never have, they are probably set up wrongly, and their error should end a loop.
type sentMethods struct {
	some, watch atomic.Bool
}

func (s *sentMethods) note(method string) {
	s.some.Store(true)
	if method == replkvv1.KV_Watch_FullMethodName {
		s.watch.Store(true)
	}
}

// markUnsent marks the error of a request that has not left the process, if a token source that
// has worked may be its cause.
func (s *sentMethods) markUnsent(ctx context.Context, method string, err error) error {
	if err == nil || ctx.Err() != nil || errors.As(err, new(*kv.Error)) {
		return err
	}
	passes := false
	switch code := status.Code(err); {
	case code == codes.Unauthenticated, strings.Contains(err.Error(), "per-RPC creds failed"):
		passes = s.some.Load()
	case code == codes.Unknown, code == codes.Internal:
		// An interceptor may lack a token, or forbid the call. Loops watch only after they have
		// read, so a caller that is forbidden does not get that far.
		passes = method == replkvv1.KV_Watch_FullMethodName && s.watch.Load()
	}
	if passes {
		return passingError{err}
	}
	return err
}

// markingConn calls markUnsent. Unlike an interceptor, it sees the errors of all interceptors.
type markingConn struct {
	conn *grpc.ClientConn
	sent *sentMethods
}

func (m markingConn) Invoke(ctx context.Context, method string, req, res any, opts ...grpc.CallOption) error {
	var sentTo peer.Peer
	err := m.conn.Invoke(ctx, method, req, res, append(slices.Clip(opts), grpc.Peer(&sentTo))...)
	if sentTo.Addr == nil {
		return m.sent.markUnsent(ctx, method, err)
	}
	m.sent.note(method)
	return err
}

func (m markingConn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	stream, err := m.conn.NewStream(ctx, desc, method, opts...)
	if err != nil {
		return nil, m.sent.markUnsent(ctx, method, err)
	}
	m.sent.note(method)
	return stream, nil
}
