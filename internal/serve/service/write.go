package service

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/member/session"
	"github.com/replkv/replkv/internal/serve/netlimit"
	"github.com/replkv/replkv/kv"
)

func (s *kvServer) OpenSession(ctx context.Context, _ *replkvv1.OpenSessionRequest) (*replkvv1.OpenSessionResponse, error) {
	id, err := s.b.OpenSession(ctx)
	if err != nil {
		return nil, notDone("OpenSession", err) // even if a session was opened, no client knows its ID
	}
	return &replkvv1.OpenSessionResponse{Session: id[:]}, nil
}

func (s *kvServer) Write(ctx context.Context, req *replkvv1.WriteRequest) (*replkvv1.WriteResponse, error) {
	b, err := batchOf(req)
	if err != nil {
		return nil, notDone("Write", err)
	}
	done, err := s.b.Write(ctx, b)
	if err != nil {
		return nil, writeError("Write", err)
	}
	if len(done) != len(b.Writes) {
		return nil, writeError("Write", fmt.Errorf("%w: the batch has %d results for %d operations", kv.ErrCorrupt, len(done), len(b.Writes)))
	}
	res := writeResponse(b, done)
	res.AnnounceAbove = uint32(netlimit.AnnounceAbove(ctx, s.uploads))
	return res, nil
}

func batchOf(req *replkvv1.WriteRequest) (*session.RemoteBatch, error) {
	b := &session.RemoteBatch{Seq: req.GetSeq(), LowWater: req.GetLowWater()}
	switch n := len(req.GetOperations()); {
	case len(req.GetSession()) != len(b.Session) || session.RemoteID(req.GetSession()) == session.RemoteID{}:
		return nil, invalid("the session ID must be 16 bytes long and must not be all zeros")
	case b.Seq == 0 || b.LowWater >= b.Seq:
		return nil, invalid("seq %d must be above low_water %d", b.Seq, b.LowWater)
	case n == 0 || n > session.MaxRemoteWrites:
		return nil, invalid("the batch has %d operations, but must have between 1 and %d", n, session.MaxRemoteWrites)
	}
	b.Session = session.RemoteID(req.GetSession())
	b.Writes = make([]session.RemoteWrite, len(req.GetOperations()))
	for i, op := range req.GetOperations() {
		b.Writes[i] = writeOf(op)
	}
	return b, nil
}

// writeResponse returns the response for a batch that was executed. If the response is too large
// for a message, the items returned by the last operations are omitted.
func writeResponse(b *session.RemoteBatch, done []session.RemoteResult) *replkvv1.WriteResponse {
	out := &replkvv1.WriteResponse{Results: make([]*replkvv1.WriteResult, len(done))}
	for i := range done {
		d := &done[i]
		out.Results[i] = &replkvv1.WriteResult{Revision: int64(d.Revision), Deleted: d.Deleted, Sum: d.Sum, Error: encodeError(b.Writes[i].Name(), d.Err)}
	}
	size := proto.Size(out) + len(done)*droppedBytes
	for i := range done {
		op, isTxn, d, r := b.Writes[i].Name(), b.Writes[i].Kind == command.Txn, &done[i], out.Results[i]
		if isTxn && errors.Is(d.Err, kv.ErrResultDropped) {
			r.Txn = branchTaken(&d.Txn)
		}
		if d.Err != nil || len(d.Prev) == 0 && !isTxn {
			continue
		}
		without := proto.Size(r)
		if isTxn {
			r.Txn = txnToProto(&d.Txn)
		}
		r.Prev = itemsToProto(d.Prev)
		n := proto.Size(r) - without
		if size+n <= maxMessageBytes {
			size += n
			continue
		}
		r.Prev, r.Txn = nil, nil
		if isTxn {
			r.Txn = branchTaken(&d.Txn)
		}
		r.Error = encodeError(op, dropped(op, d, n))
	}
	return out
}

// branchTaken returns a transaction's result without its items. It still reports which branch was
// executed, so that an Update can tell whether it was committed.
func branchTaken(res *kv.TxnResult) *replkvv1.TxnResponse {
	return &replkvv1.TxnResponse{Succeeded: res.Succeeded, Revision: int64(res.Revision)}
}

// dropped returns the error for an operation that was executed, but whose result does not fit into
// a message.
func dropped(op string, d *session.RemoteResult, n int) error {
	return &kv.Error{Op: op, Outcome: kv.OutcomeDone,
		Err: fmt.Errorf("%w: applied at revision %d, with a response of %d bytes; the limit is %d bytes", kv.ErrResultDropped, d.Revision, n, maxMessageBytes)}
}

// droppedBytes is the space reserved for the error that replaces a dropped result.
const droppedBytes = 256

// encodeError encodes an error, or returns nil if there is none. An encoded error is never empty,
// because that would mean success.
func encodeError(op string, err error) []byte {
	if err == nil {
		return nil
	}
	raw, err := proto.Marshal(status.Convert(writeError(op, err)).Proto())
	if err != nil || len(raw) == 0 { // cannot happen, because all strings are valid UTF-8 and the code is not OK
		return []byte{0x08, byte(codes.Unknown)}
	}
	return raw
}
