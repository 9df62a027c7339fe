package service

import (
	"cmp"
	"time"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/member/session"
	"github.com/replkv/replkv/kv"
)

// The functions in this file convert a write, whether it arrives alone or in a batch. They report a
// fault in its field Refused.

func writeOf(m *replkvv1.WriteOperation) (w session.RemoteWrite) {
	switch op := m.GetOperation().(type) {
	case *replkvv1.WriteOperation_Set:
		w = setOf(op.Set)
	case *replkvv1.WriteOperation_Add:
		w = addOf(op.Add)
	case *replkvv1.WriteOperation_Delete:
		w = deleteOf(op.Delete)
	case *replkvv1.WriteOperation_DeleteRange:
		w = deleteRangeOf(op.DeleteRange)
	case *replkvv1.WriteOperation_Txn:
		w = txnOf(op.Txn)
	case *replkvv1.WriteOperation_Grant:
		// The client must choose the ID. Otherwise a retry would create another lease, and the
		// client would never learn the ID of the first.
		w = grantOf(kv.LeaseID(op.Grant.GetId()), op.Grant.GetTtlMs())
	case *replkvv1.WriteOperation_Recreate:
		w = recreateOf(op.Recreate)
	case *replkvv1.WriteOperation_Revoke:
		w = revokeOf(op.Revoke)
	default:
		w.Refused = invalid("no operation")
	}
	w.Refused = cmp.Or(knownFields(m), w.Refused) // an unknown field may be the reason for any other error
	return w
}

func setOf(req *replkvv1.SetRequest) session.RemoteWrite {
	k, keyErr := key(req.GetKey())
	cond, condErr := condition(req.GetCondition())
	lease, leaseErr := grantID(req.GetLease())
	ttl, ttlErr := setTTL(req.GetTtlMs())
	o := kv.SetOptions{Lease: lease, TTL: ttl, KeepLease: req.GetKeepLease()}
	if cond != nil {
		cond.ApplySet(&o)
	}
	if req.GetReturnPrev() {
		o.Prev = new(kv.Item) // this only asks for the previous item, which is returned in the result
	}
	return session.RemoteWrite{Kind: command.Set, Key: k, Value: req.GetValue(), Set: o, Refused: cmp.Or(keyErr, condErr, leaseErr, ttlErr)}
}

func addOf(req *replkvv1.AddRequest) session.RemoteWrite {
	k, keyErr := key(req.GetKey())
	lease, leaseErr := grantID(req.GetLease())
	ttl, ttlErr := setTTL(req.GetTtlMs())
	return session.RemoteWrite{Kind: command.Add, Key: k, Delta: req.GetDelta(), Set: kv.SetOptions{Lease: lease, TTL: ttl}, Refused: cmp.Or(keyErr, leaseErr, ttlErr)}
}

func deleteOf(req *replkvv1.DeleteRequest) session.RemoteWrite {
	k, keyErr := key(req.GetKey())
	cond, condErr := condition(req.GetCondition())
	o := kv.DeleteOptions{ReturnPrev: req.GetReturnPrev()}
	if cond != nil {
		cond.ApplyDelete(&o)
	}
	return session.RemoteWrite{Kind: command.Delete, Key: k, Delete: o, Refused: cmp.Or(keyErr, condErr)}
}

func deleteRangeOf(req *replkvv1.DeleteRangeRequest) session.RemoteWrite {
	r, err := keyRange(req.GetRange())
	return session.RemoteWrite{Kind: command.DeleteRange, Range: r, Delete: kv.DeleteOptions{ReturnPrev: req.GetReturnPrev()}, Refused: err}
}

// txnOf also checks everything that Validate could no longer detect after the conversion.
func txnOf(req *replkvv1.TxnRequest) session.RemoteWrite {
	t, err := txn(req, 1)
	if err != nil {
		return session.RemoteWrite{Kind: command.Txn, Refused: err}
	}
	return session.RemoteWrite{Kind: command.Txn, Txn: t, Refused: t.Validate()}
}

func grantOf(id kv.LeaseID, ttlMs int64) session.RemoteWrite {
	ttl, err := leaseTTL(ttlMs)
	return session.RemoteWrite{Kind: command.Grant, Lease: id, TTL: ttl, Refused: cmp.Or(id.Validate(), err)}
}

func recreateOf(req *replkvv1.RecreateRequest) session.RemoteWrite {
	w := grantOf(kv.LeaseID(req.GetId()), req.GetTtlMs())
	w.Kind = command.Recreate
	ms := req.GetRemainingMs()
	if w.Refused == nil && (ms < 0 || ms > req.GetTtlMs()) {
		w.Refused = invalid("the remaining time is %d ms, but must be between 0 and the TTL of %d ms", ms, req.GetTtlMs())
	}
	w.Remaining = time.Duration(ms) * time.Millisecond
	return w
}

func revokeOf(req *replkvv1.RevokeRequest) session.RemoteWrite {
	id := kv.LeaseID(req.GetId())
	return session.RemoteWrite{Kind: command.Revoke, Lease: id, Refused: id.Validate()}
}
