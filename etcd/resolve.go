package etcd

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/kv"
)

// resolvedTxn serves all other transactions. Like etcd, it evaluates all comparisons at the same
// revision. It then executes the operations, but starts over if a comparison would have another
// result, or if a value that a put keeps has changed. Other writes to the same keys do not disturb
// it.
func (s *server) resolvedTxn(ctx context.Context, r *pb.TxnRequest, a touched) (t *txn, err error) {
	for {
		var guards []replkv.Compare
		err := s.db.View(ctx, func(tx *replkv.ReadTx) error {
			t = s.newTxn(ctx)
			guards = nil
			return s.resolve(ctx, tx, r, t, &guards)
		})
		if err := s.still(ctx, "Txn", a.reads...); err != nil { // first, because an error reveals which branch was taken
			return nil, err
		}
		if err != nil && t != nil && s.leaseMissing(ctx, t.ops) { // etcd returns the first error that occurs
			err = replkv.ErrLeaseNotFound
		}
		if err != nil {
			return nil, err
		}
		res, err := s.execute(ctx, replkv.Txn{If: guards, Then: t.ops}, a, t)
		if err != nil {
			return nil, err
		}
		if res.Succeeded {
			t.rev, t.results = res.Revision, res.Results
			return t, nil
		}
	}
}

func (s *server) leaseMissing(ctx context.Context, ops []replkv.Op) bool {
	for _, op := range ops {
		if op.Lease > 0 {
			if _, err := s.db.TimeToLive(ctx, op.Lease); errors.Is(err, replkv.ErrLeaseNotFound) {
				return true
			}
		}
	}
	return false
}

func (s *server) resolve(ctx context.Context, tx *replkv.ReadTx, r *pb.TxnRequest, t *txn, guards *[]replkv.Compare) error {
	held, proof, err := holds(tx, r.Compare)
	if err != nil {
		return err
	}
	*guards = append(*guards, proof...)
	t.branches = append(t.branches, held)
	for _, op := range branch(r, held) {
		read := op.GetRequestRange()
		put := op.GetRequestPut()
		nested := op.GetRequestTxn()
		switch {
		case nested != nil:
			if err := s.resolve(ctx, tx, nested, t, guards); err != nil {
				return err
			}
		case read != nil && read.Revision != 0:
			if t.reads[read], err = s.read(ctx, tx, read, t.collector); err != nil {
				return err
			}
		case put != nil && (put.IgnoreValue || put.IgnoreLease):
			t.ops = append(t.ops, convertOp(op)...)
			item, err := tx.Get(string(put.Key))
			if errors.Is(err, replkv.ErrNotFound) {
				return rpctypes.ErrGRPCKeyNotFound
			}
			if err != nil {
				return err
			}
			*guards = append(*guards, keep(put, &item, &t.ops[len(t.ops)-1], *guards)...)
		case put != nil && put.Lease < 0:
			return replkv.ErrLeaseNotFound
		default:
			t.ops = append(t.ops, convertOp(op)...)
		}
	}
	return nil
}

// maxComparedBytes limits the values that keep repeats in comparisons, where they count towards
// the size of the request.
const maxComparedBytes = 64 << 10

// keep completes set with what put keeps of the item. It returns the comparisons that hold while
// that is the same, to follow those in earlier.
func keep(put *pb.PutRequest, item *replkv.Item, set *replkv.Op, earlier []replkv.Compare) []replkv.Compare {
	key := replkv.Key(item.Key)
	proof := []replkv.Compare{replkv.Exists(item.Key)}
	set.KeepLease = put.IgnoreLease
	if put.IgnoreValue {
		set.Value = item.Value
		compared := len(item.Value)
		for _, c := range earlier {
			compared += len(c.Value)
		}
		if compared > maxComparedBytes {
			return append(proof, replkv.Unchanged(key, item.ModRevision))
		}
		proof = append(proof, replkv.Compare{Range: key, Target: replkv.TargetValue, Is: replkv.Equal, Value: item.Value})
	}
	return proof
}

// holds evaluates comparisons. As long as all of proof holds, they have the same result.
func holds(tx *replkv.ReadTx, compares []*pb.Compare) (held bool, proof []replkv.Compare, err error) {
	for _, c := range compares {
		want, any := compare(c), false
		for item, err := range tx.Scan(want.Range) {
			if err != nil {
				return false, nil, err
			}
			any = true
			if !want.Holds(&item) {
				return false, refute(want, &item), nil
			}
		}
		if !any && (want.Target == replkv.TargetValue || !want.Holds(&replkv.Item{})) {
			return false, []replkv.Compare{{Range: want.Range, Target: replkv.TargetVersion, Is: replkv.Equal}}, nil
		}
		if want.Number >= 0 { // otherwise, the result is the same for all items
			proof = append(proof, want)
		}
	}
	return true, proof, nil
}

// refute returns comparisons that hold for an item that fails c, and for no item that passes it.
func refute(c replkv.Compare, item *replkv.Item) []replkv.Compare {
	if c.Number < 0 {
		return nil
	}
	failed := c.Is
	c.Range, c.Is = replkv.Key(item.Key), replkv.NotEqual
	if failed != replkv.Equal {
		for _, c.Is = range []kv.Relation{replkv.Equal, replkv.Less, replkv.Greater} {
			if c.Holds(item) {
				break
			}
		}
	}
	return []replkv.Compare{replkv.Exists(item.Key), c}
}
