package service

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/member/session"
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
	s.decideCompacts(ctx, b.Writes)
	done, err := s.b.Write(ctx, b)
	if err != nil {
		return nil, writeError("Write", err)
	}
	if len(done) != len(b.Writes) {
		return nil, writeError("Write", fmt.Errorf("%w: the batch has %d results for %d operations", kv.ErrCorrupt, len(done), len(b.Writes)))
	}
	return writeResponse(b, done), nil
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

func writeOf(m *replkvv1.WriteOperation) (w session.RemoteWrite) {
	switch op := m.GetOperation().(type) {
	case *replkvv1.WriteOperation_Set:
		w.Op, w.Value = "Set", op.Set.GetValue()
		w.Key, w.Refused = key(op.Set.GetKey())
		addCondition(&w, op.Set.GetCondition())
		lease, err := grantID(op.Set.GetLease())
		if w.Set.Lease = lease; err != nil && w.Refused == nil {
			w.Refused = err
		}
		if w.Set.TTL, err = setTTL(op.Set.GetTtlMs()); err != nil && w.Refused == nil {
			w.Refused = err
		}
		if w.Set.KeepLease = op.Set.GetKeepLease(); op.Set.GetReturnPrev() {
			w.Set.Prev = new(kv.Item) // a non-nil Prev asks for the previous item, which is returned in the result
		}
	case *replkvv1.WriteOperation_Add:
		w = addOf(op.Add)
	case *replkvv1.WriteOperation_Delete:
		w.Op, w.Delete.ReturnPrev = "Delete", op.Delete.GetReturnPrev()
		w.Key, w.Refused = key(op.Delete.GetKey())
		addCondition(&w, op.Delete.GetCondition())
	case *replkvv1.WriteOperation_DeleteRange:
		w.Op, w.Delete.ReturnPrev = "DeleteRange", op.DeleteRange.GetReturnPrev()
		w.Range, w.Refused = keyRange(op.DeleteRange.GetRange())
	case *replkvv1.WriteOperation_Txn:
		w.Op = "Txn"
		w.Txn, w.Refused = txnOf(op.Txn)
	case *replkvv1.WriteOperation_Grant:
		w.Op = "Grant"
		w.Lease, w.TTL, w.Refused = grantOf(op.Grant)
	case *replkvv1.WriteOperation_Revoke:
		w.Op, w.Lease = "Revoke", kv.LeaseID(op.Revoke.GetId())
		w.Refused = w.Lease.Validate()
	case *replkvv1.WriteOperation_Compact:
		//lint:ignore SA1019 clients may still send it
		rev := op.Compact.GetRevision()
		w.Op, w.Revision, w.Refused = "Compact", kv.Revision(rev), compactRevision(rev)
	default:
		w.Op, w.Refused = "Write", invalid("no operation")
	}
	if err := knownFields(m); err != nil { // the unknown field may be the reason for any other error
		w.Refused = err
	}
	return w
}

// grantOf converts a Grant. The client must choose the lease's ID. If the server chose it, a retry
// would create another lease, and the client would never learn the ID of the first.
func grantOf(m *replkvv1.GrantRequest) (id kv.LeaseID, ttl time.Duration, err error) {
	id = kv.LeaseID(m.GetId())
	if err := id.Validate(); err != nil {
		return id, 0, err
	}
	ttl, err = leaseTTL(m.GetTtlMs())
	return id, ttl, err
}

func addCondition(w *session.RemoteWrite, m *replkvv1.Condition) {
	cond, err := condition(m)
	switch {
	case err != nil && w.Refused == nil:
		w.Refused = err
	case cond != nil:
		cond.ApplySet(&w.Set)
		cond.ApplyDelete(&w.Delete)
	}
}

// writeResponse returns the response for a batch that was executed. If the response is too large
// for a message, the items returned by the last operations are omitted.
func writeResponse(b *session.RemoteBatch, done []session.RemoteResult) *replkvv1.WriteResponse {
	out := &replkvv1.WriteResponse{Results: make([]*replkvv1.WriteResult, len(done))}
	for i := range done {
		d := &done[i]
		out.Results[i] = &replkvv1.WriteResult{Revision: int64(d.Revision), Deleted: d.Deleted, Sum: d.Sum, Error: encodeError(b.Writes[i].Op, d.Err)}
	}
	size := proto.Size(out) + len(done)*droppedBytes
	for i := range done {
		op, d, r := b.Writes[i].Op, &done[i], out.Results[i]
		if op == "Txn" && errors.Is(d.Err, kv.ErrResultDropped) {
			r.Txn = branchTaken(&d.Txn)
		}
		if d.Err != nil || len(d.Prev) == 0 && op != "Txn" {
			continue
		}
		without := proto.Size(r)
		if op == "Txn" {
			r.Txn = txnToProto(&d.Txn)
		}
		for j := range d.Prev {
			r.Prev = append(r.Prev, itemToProto(&d.Prev[j]))
		}
		n := proto.Size(r) - without
		if size+n <= maxMessageBytes {
			size += n
			continue
		}
		r.Prev, r.Txn = nil, nil
		if op == "Txn" {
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
	if op == "Txn" {
		return txnDropped(&d.Txn, n)
	}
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
