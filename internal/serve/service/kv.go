package service

import (
	"context"

	"google.golang.org/protobuf/proto"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/member/session"
	"github.com/replkv/replkv/kv"
)

// kvServer serves replkv.v1.KV. Its Scan is in scan.go.
type kvServer struct {
	replkvv1.UnimplementedKVServer
	b Backend
	// These are for compact.go. cluster asks no Authorize, so mayCompact must be called first.
	mayCompact func(context.Context) error
	cluster    clusterServer
}

func (s *kvServer) Get(ctx context.Context, req *replkvv1.GetRequest) (*replkvv1.GetResponse, error) {
	k, err := key(req.GetKey())
	if err != nil {
		return nil, notDone("Get", err)
	}
	opts, err := getOptions(req.GetRead())
	if err != nil {
		return nil, notDone("Get", err)
	}
	item, err := s.b.Get(ctx, k, opts...)
	if err != nil {
		return nil, notDone("Get", err)
	}
	return &replkvv1.GetResponse{Item: itemToProto(&item)}, nil
}

func (s *kvServer) Set(ctx context.Context, req *replkvv1.SetRequest) (*replkvv1.SetResponse, error) {
	k, err := key(req.GetKey())
	if err != nil {
		return nil, notDone("Set", err)
	}
	cond, err := condition(req.GetCondition())
	if err != nil {
		return nil, notDone("Set", err)
	}
	var opts []kv.SetOption
	if cond != nil {
		opts = append(opts, cond)
	}
	lease, err := grantID(req.GetLease())
	if err != nil {
		return nil, notDone("Set", err)
	}
	if lease != 0 {
		opts = append(opts, kv.WithLease(lease))
	}
	ttl, err := setTTL(req.GetTtlMs())
	if err != nil {
		return nil, notDone("Set", err)
	}
	if ttl != 0 {
		opts = append(opts, kv.TTL(ttl))
	}
	if req.GetKeepLease() {
		opts = append(opts, kv.KeepLease())
	}
	var prev kv.Item
	if req.GetReturnPrev() {
		opts = append(opts, kv.ReturnPrevTo(&prev))
	}
	rev, err := s.b.Set(ctx, k, req.GetValue(), opts...)
	if err != nil {
		return nil, writeError("Set", err)
	}
	out := &replkvv1.SetResponse{Revision: int64(rev)}
	if prev.Key != "" {
		out.Prev = itemToProto(&prev)
	}
	if n := proto.Size(out); n > maxMessageBytes {
		return nil, writeError("Set", dropped("Set", &session.RemoteResult{DeleteResult: kv.DeleteResult{Revision: rev}}, n))
	}
	return out, nil
}

func (s *kvServer) Delete(ctx context.Context, req *replkvv1.DeleteRequest) (*replkvv1.DeleteResponse, error) {
	k, err := key(req.GetKey())
	if err != nil {
		return nil, notDone("Delete", err)
	}
	opts, err := deleteOptions(req.GetCondition(), req.GetReturnPrev())
	if err != nil {
		return nil, notDone("Delete", err)
	}
	res, err := s.b.Delete(ctx, k, opts...)
	if err != nil {
		return nil, writeError("Delete", err)
	}
	return deleteResponse("Delete", &res)
}

func (s *kvServer) DeleteRange(ctx context.Context, req *replkvv1.DeleteRangeRequest) (*replkvv1.DeleteResponse, error) {
	r, err := keyRange(req.GetRange())
	if err != nil {
		return nil, notDone("DeleteRange", err)
	}
	opts, err := deleteOptions(nil, req.GetReturnPrev())
	if err != nil {
		return nil, notDone("DeleteRange", err)
	}
	res, err := s.b.DeleteRange(ctx, r, opts...)
	if err != nil {
		return nil, writeError("DeleteRange", err)
	}
	return deleteResponse("DeleteRange", &res)
}

func (s *kvServer) Count(ctx context.Context, req *replkvv1.CountRequest) (*replkvv1.CountResponse, error) {
	r, err := keyRange(req.GetRange())
	if err != nil {
		return nil, notDone("Count", err)
	}
	opts, err := readOptions(req.GetRead())
	if err != nil {
		return nil, notDone("Count", err)
	}
	n, err := s.b.Count(ctx, r, opts...)
	if err != nil {
		return nil, notDone("Count", err)
	}
	return &replkvv1.CountResponse{Count: n}, nil
}

func (s *kvServer) Revision(ctx context.Context, req *replkvv1.RevisionRequest) (*replkvv1.RevisionResponse, error) {
	opts, err := readOptions(req.GetRead())
	if err != nil {
		return nil, notDone("Revision", err)
	}
	rev, err := s.b.Revision(ctx, opts...)
	if err != nil {
		return nil, notDone("Revision", err)
	}
	return &replkvv1.RevisionResponse{Revision: int64(rev)}, nil
}

// deleteResponse returns the response for a delete that was executed. If the response exceeds the
// message limit, it returns an error with the outcome "done", because gRPC's own error would not
// tell the client whether the delete was executed.
func deleteResponse(op string, res *kv.DeleteResult) (*replkvv1.DeleteResponse, error) {
	out := &replkvv1.DeleteResponse{Deleted: res.Deleted, Revision: int64(res.Revision)}
	for i := range res.Prev {
		out.Prev = append(out.Prev, itemToProto(&res.Prev[i]))
	}
	if n := proto.Size(out); n > maxMessageBytes {
		return nil, writeError(op, dropped(op, &session.RemoteResult{DeleteResult: *res}, n))
	}
	return out, nil
}

func itemToProto(it *kv.Item) *replkvv1.Item {
	return &replkvv1.Item{
		Key:            []byte(it.Key),
		Value:          it.Value,
		CreateRevision: int64(it.CreateRevision),
		ModRevision:    int64(it.ModRevision),
		Version:        it.Version,
		Lease:          int64(it.Lease),
	}
}
