package service

import (
	"context"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
)

// Keys is the part of the KV service that is also served over HTTP. Its writes return the status
// that gRPC would send.
type Keys interface {
	keyReader
	Set(context.Context, *replkvv1.SetRequest) (*replkvv1.SetResponse, error)
	Delete(context.Context, *replkvv1.DeleteRequest) (*replkvv1.DeleteResponse, error)
}

// NewKeys returns the Keys that Register would serve.
func NewKeys(b Backend, o Options) Keys {
	b = guard(b, o)
	return keys{b, &kvServer{b: b}}
}

type keys struct {
	Backend
	server *kvServer
}

func (k keys) Set(ctx context.Context, req *replkvv1.SetRequest) (*replkvv1.SetResponse, error) {
	return k.server.Set(ctx, req)
}

func (k keys) Delete(ctx context.Context, req *replkvv1.DeleteRequest) (*replkvv1.DeleteResponse, error) {
	return k.server.Delete(ctx, req)
}
