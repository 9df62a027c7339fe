package appserver

import (
	"context"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/protoadapt"

	"github.com/replkv/replkv"
)

// token is too large for HPACK's table, so each call carries all of it.
var token = "Bearer " + strings.Repeat("X", 4200)

type bearer struct{}

func (bearer) RequireTransportSecurity() bool { return true }

func (bearer) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": token}, nil
}

// guard admits the members, and callers with the token.
type guard struct{ db *replkv.DB }

var errToken = status.Error(codes.Unauthenticated, "missing or wrong token")

func (g guard) admits(ctx context.Context, method string) bool {
	return g.db.IsPeerMethod(method) || slices.Contains(metadata.ValueFromIncomingContext(ctx, "authorization"), token)
}

func (g guard) unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	if !g.admits(ctx, info.FullMethod) {
		return nil, errToken
	}
	return next(ctx, req)
}

func (g guard) stream(srv any, s grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
	if !g.admits(s.Context(), info.FullMethod) {
		return errToken
	}
	return next(srv, s)
}

// tracer sizes and copies each request.
type tracer struct{ t testing.TB }

func (tracer) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context   { return ctx }
func (tracer) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }
func (tracer) HandleConn(context.Context, stats.ConnStats)                       {}

func (tr tracer) HandleRPC(_ context.Context, s stats.RPCStats) {
	if in, ok := s.(*stats.InPayload); ok {
		m := in.Payload.(proto.Message)
		if c := proto.Clone(m); proto.Size(m) != proto.Size(c) || !proto.Equal(m, c) || !proto.Equal(c, m) {
			tr.t.Errorf("the request %v differs from its copy %v", m, c)
		}
	}
}

// firstAPI is a codec that requires protobuf's first API.
type firstAPI struct{}

func (firstAPI) Name() string { return "proto" }

func (firstAPI) Marshal(v any) ([]byte, error) {
	return proto.Marshal(protoadapt.MessageV2Of(v.(protoadapt.MessageV1)))
}

func (firstAPI) Unmarshal(b []byte, v any) error {
	return proto.Unmarshal(b, protoadapt.MessageV2Of(v.(protoadapt.MessageV1)))
}
