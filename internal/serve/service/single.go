package service

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/proto"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/kvimpl"
	"github.com/replkv/replkv/internal/member/session"
	"github.com/replkv/replkv/kv"
)

// writeOne executes one write, as a batch of one.
func writeOne(ctx context.Context, b Backend, w session.RemoteWrite) (*session.RemoteResult, error) {
	if w.Refused != nil {
		return nil, notDone(w.Name(), w.Refused)
	}
	batch := &session.RemoteBatch{Writes: []session.RemoteWrite{w}}
	done, err := b.Write(ctx, batch)
	// Write sets Refused if the caller lacks the right.
	if why := batch.Writes[0].Refused; why != nil { // without the leader's address, which a refused caller must not learn
		return nil, notDone(w.Name(), why)
	}
	if err == nil {
		err = done[0].Err
	}
	if err != nil {
		return nil, writeError(w.Name(), err)
	}
	return &done[0], nil
}

// respond is like single, but returns the message that build makes of the result. If that exceeds
// the limit, it returns an error with the outcome "done", because gRPC's own error would not tell
// the client whether the write was executed.
func respond[M proto.Message](ctx context.Context, b Backend, w session.RemoteWrite, build func(*session.RemoteResult) M) (none M, _ error) {
	res, err := writeOne(ctx, b, w)
	if err != nil {
		return none, err
	}
	out := build(res)
	if n := proto.Size(out); n > maxMessageBytes {
		return none, writeError(w.Name(), dropped(w.Name(), res, n))
	}
	return out, nil
}

func (s *kvServer) Set(ctx context.Context, req *replkvv1.SetRequest) (*replkvv1.SetResponse, error) {
	return respond(ctx, s.b, setOf(req), func(res *session.RemoteResult) *replkvv1.SetResponse {
		return &replkvv1.SetResponse{Revision: int64(res.Revision), Prev: cmp.Or(itemsToProto(res.Prev)...)}
	})
}

func (s *kvServer) Add(ctx context.Context, req *replkvv1.AddRequest) (*replkvv1.AddResponse, error) {
	return respond(ctx, s.b, addOf(req), func(res *session.RemoteResult) *replkvv1.AddResponse { return &replkvv1.AddResponse{Sum: res.Sum} })
}

func (s *kvServer) Delete(ctx context.Context, req *replkvv1.DeleteRequest) (*replkvv1.DeleteResponse, error) {
	return respond(ctx, s.b, deleteOf(req), deleteResponse)
}

func (s *kvServer) DeleteRange(ctx context.Context, req *replkvv1.DeleteRangeRequest) (*replkvv1.DeleteResponse, error) {
	return respond(ctx, s.b, deleteRangeOf(req), deleteResponse)
}

func deleteResponse(res *session.RemoteResult) *replkvv1.DeleteResponse {
	return &replkvv1.DeleteResponse{Deleted: res.Deleted, Revision: int64(res.Revision), Prev: itemsToProto(res.Prev)}
}

func (s *kvServer) Txn(ctx context.Context, req *replkvv1.TxnRequest) (*replkvv1.TxnResponse, error) {
	return respond(ctx, s.b, txnOf(req), func(res *session.RemoteResult) *replkvv1.TxnResponse { return txnToProto(&res.Txn) })
}

func (s *leaseServer) Grant(ctx context.Context, req *replkvv1.GrantRequest) (*replkvv1.GrantResponse, error) {
	id := cmp.Or(kv.LeaseID(req.GetId()), kvimpl.DrawLeaseID())
	return respond(ctx, s.b, grantOf(id, req.GetTtlMs()), func(*session.RemoteResult) *replkvv1.GrantResponse { return &replkvv1.GrantResponse{Id: int64(id)} })
}

func (s *leaseServer) Revoke(ctx context.Context, req *replkvv1.RevokeRequest) (*replkvv1.RevokeResponse, error) {
	return respond(ctx, s.b, revokeOf(req), func(*session.RemoteResult) *replkvv1.RevokeResponse { return &replkvv1.RevokeResponse{} })
}
