package service

import (
	"fmt"
	"math"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/kv"
)

func txn(req *replkvv1.TxnRequest, depth int) (t kv.Txn, err error) {
	if depth > kv.MaxTxnDepth {
		return t, invalid("transactions must not be nested more than %d levels deep", kv.MaxTxnDepth)
	}
	for i, m := range req.GetIf() {
		r, err := keyRange(m.GetRange())
		if err != nil {
			return t, fmt.Errorf("comparison %d: %w", i, err)
		}
		t.If = append(t.If, kv.Compare{Range: r, Target: kv.Target(m.GetTarget()), Is: kv.Relation(m.GetIs()), Value: m.GetValue(), Number: m.GetNumber()})
	}
	if t.Then, err = branch(req.GetThen(), depth); err != nil {
		return t, err
	}
	t.Else, err = branch(req.GetOtherwise(), depth)
	return t, err
}

func branch(ops []*replkvv1.Operation, depth int) (out []kv.Op, err error) {
	for i, m := range ops {
		op, err := operation(m, depth)
		if err != nil {
			return nil, fmt.Errorf("operation %d: %w", i, err)
		}
		out = append(out, op)
	}
	return out, nil
}

func operation(m *replkvv1.Operation, depth int) (op kv.Op, err error) {
	switch o := m.GetOperation().(type) {
	case *replkvv1.Operation_Put:
		op = kv.SetOp(string(o.Put.GetKey()), o.Put.GetValue())
		op.Lease, op.KeepLease, op.ReturnPrev = kv.LeaseID(o.Put.GetLease()), o.Put.GetKeepLease(), o.Put.GetReturnPrev()
		op.TTL, err = setTTL(o.Put.GetTtlMs())
	case *replkvv1.Operation_Add:
		op = kv.AddOp(string(o.Add.GetKey()), o.Add.GetDelta())
		op.Lease, op.ReturnPrev = kv.LeaseID(o.Add.GetLease()), o.Add.GetReturnPrev()
		op.TTL, err = setTTL(o.Add.GetTtlMs())
	case *replkvv1.Operation_Get:
		if n := o.Get.GetLimit(); n < 0 || n > math.MaxInt32 {
			return op, invalid("limit %d is out of range", n)
		}
		op.Kind, op.Limit, op.Reverse = kv.OpGet, int(o.Get.GetLimit()), o.Get.GetReverse()
		op.KeysOnly, op.CountOnly = o.Get.GetKeysOnly(), o.Get.GetCountOnly()
		op.Range, err = keyRange(o.Get.GetRange())
	case *replkvv1.Operation_Delete:
		op.Kind, op.ReturnPrev = kv.OpDelete, o.Delete.GetReturnPrev()
		op.Range, err = keyRange(o.Delete.GetRange())
	case *replkvv1.Operation_Txn:
		var inner kv.Txn
		inner, err = txn(o.Txn, depth+1)
		op = kv.TxnOp(inner)
	default:
		err = invalid("no operation")
	}
	return op, err
}

func txnToProto(res *kv.TxnResult) *replkvv1.TxnResponse {
	out := &replkvv1.TxnResponse{Succeeded: res.Succeeded, Revision: int64(res.Revision)}
	for i := range res.Results {
		r := &res.Results[i]
		m := &replkvv1.OperationResult{More: r.More, Count: r.Count, Sum: r.Sum, Items: itemsToProto(r.Items)}
		if r.Txn != nil {
			m.Txn = txnToProto(r.Txn)
		}
		out.Results = append(out.Results, m)
	}
	return out
}
