package etcd

import (
	"context"
	"errors"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv"
)

// execute is like commit, but has no limit on what t reads. t must not contain nested transactions.
//
// The limit bounds the work of a log entry. So if t exceeds it, execute commits only the
// comparisons and the writes, and then reads from the history what t would have returned.
func (s *server) execute(ctx context.Context, t replkv.Txn, a touched) (replkv.TxnResult, error) {
	res, err := s.commit(ctx, t, a)
	if !errors.Is(err, replkv.ErrTooLarge) || !slices.ContainsFunc(slices.Concat(t.Then, t.Else), returnsItems) {
		return res, err
	}
	if res, err = s.commit(ctx, replkv.Txn{If: t.If, Then: onlyWrites(t.Then), Else: onlyWrites(t.Else)}, a); err != nil {
		return res, err
	}
	ops := t.Then
	if !res.Succeeded {
		ops = t.Else
	}
	if res.Results, err = s.replay(ctx, ops, res); err != nil { // etcd's errors would say that nothing was written
		return res, status.Errorf(codes.Internal, "replkv: the transaction was applied at revision %d, but its results could not be read: %v", res.Revision, err)
	}
	return res, nil
}

func returnsItems(op replkv.Op) bool { return op.Kind == replkv.OpGet || op.ReturnPrev }

func onlyWrites(ops []replkv.Op) (writes []replkv.Op) {
	for _, op := range ops {
		op.ReturnPrev = false
		if op.Kind != replkv.OpGet {
			writes = append(writes, op)
		}
	}
	return writes
}

// replay returns the results of ops, given the result of only their writes.
func (s *server) replay(ctx context.Context, ops []replkv.Op, res replkv.TxnResult) (results []replkv.OpResult, err error) {
	if _, err := s.db.Revision(ctx, replkv.AtLeast(res.Revision)); err != nil {
		return nil, err
	}
	writes, before := onlyWrites(ops), res.Revision
	for i := range writes {
		if changes(&writes[i], &res.Results[i]) {
			before = res.Revision - 1
		}
	}
	state := midTxn{before: s.past(ctx, int64(before)), after: s.past(ctx, int64(res.Revision))}
	results = make([]replkv.OpResult, len(ops))
	for i, op := range ops {
		if returnsItems(op) {
			if results[i], err = state.get(op); err != nil {
				return nil, err
			}
		}
		if op.Kind != replkv.OpGet {
			results[i].Count = res.Results[len(state.done)].Count
			state.done = writes[:len(state.done)+1]
		}
	}
	return results, nil
}

// midTxn is the state between two operations of a transaction. A transaction changes each key at
// most once, so a key is either as it was before the transaction, or as it is afterwards.
type midTxn struct {
	before, after scanner
	done          []replkv.Op // the writes so far
}

// get reads the range of op.
func (m *midTxn) get(op replkv.Op) (res replkv.OpResult, err error) {
	var opts []replkv.ScanOption
	if op.KeysOnly || op.CountOnly {
		opts = append(opts, replkv.KeysOnly())
	}
	add := func(item replkv.Item) {
		res.Count++
		if !op.CountOnly {
			res.Items = append(res.Items, item)
		}
	}
	for item, err := range m.before(op.Range, opts...) {
		if err != nil {
			return res, err
		}
		if !slices.ContainsFunc(m.done, func(w replkv.Op) bool { return w.Range.Contains(item.Key) }) {
			add(item)
		}
		if op.Limit > 0 && len(res.Items) == op.Limit {
			break
		}
	}
	for _, w := range m.done {
		if key, _ := w.Range.Single(); w.Kind != replkv.OpSet || !op.Range.Contains(key) {
			continue
		}
		for item, err := range m.after(w.Range, opts...) {
			if err != nil {
				return res, err
			}
			add(item)
		}
	}
	slices.SortFunc(res.Items, func(a, b replkv.Item) int { return strings.Compare(a.Key, b.Key) })
	if op.Limit > 0 && len(res.Items) > op.Limit {
		res.Items, res.Count = res.Items[:op.Limit], int64(op.Limit)
	}
	return res, nil
}
