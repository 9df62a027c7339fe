package service

import (
	"context"
	"fmt"
	"unicode/utf8"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
)

// textServer serves replkv.v1.TextKV. Protobuf itself verifies that the keys and values in requests
// are UTF-8.
type textServer struct {
	replkvv1.UnimplementedTextKVServer
	b Backend
}

func (s *textServer) Set(ctx context.Context, req *replkvv1.TextSetRequest) (*replkvv1.TextSetResponse, error) {
	if _, err := writeOne(ctx, s.b, setOf(&replkvv1.SetRequest{Key: []byte(req.GetKey()), Value: []byte(req.GetValue())})); err != nil {
		return nil, err
	}
	return &replkvv1.TextSetResponse{Success: true}, nil
}

func (s *textServer) Get(ctx context.Context, req *replkvv1.TextGetRequest) (*replkvv1.TextGetResponse, error) {
	k, err := key([]byte(req.GetKey()))
	if err != nil {
		return nil, notDone("Get", err)
	}
	item, err := s.b.Get(ctx, k)
	if err != nil {
		return nil, notDone("Get", err)
	}
	if !utf8.Valid(item.Value) {
		return nil, notText(k)
	}
	return &replkvv1.TextGetResponse{Value: string(item.Value)}, nil
}

// Delete succeeds even if the key does not exist.
func (s *textServer) Delete(ctx context.Context, req *replkvv1.TextDeleteRequest) (*replkvv1.TextDeleteResponse, error) {
	if _, err := writeOne(ctx, s.b, deleteOf(&replkvv1.DeleteRequest{Key: []byte(req.GetKey())})); err != nil {
		return nil, err
	}
	return &replkvv1.TextDeleteResponse{Success: true}, nil
}

// notText returns the error for a value that is not UTF-8, which a proto3 string cannot hold.
// Without this check, gRPC would return an unhelpful error.
func notText(key string) error {
	s := status.New(codes.FailedPrecondition,
		fmt.Sprintf("the value of %.64q is not UTF-8 text: read it with replkv.v1.KV/Get", key))
	if d, err := s.WithDetails(&replkvv1.ErrorDetail{Op: "Get", Outcome: replkvv1.Outcome_OUTCOME_NOT_DONE}); err == nil {
		s = d
	}
	return s.Err()
}
