package etcd

import (
	"context"
	"errors"
	"iter"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/kv"
)

// execute is like commit, but has no limit on what t reads. t must not contain nested transactions.
//
// The limit bounds the work of a log entry. So if t exceeds it, execute commits only the
// comparisons and the writes, and sets out.history, which has what t would have returned.
func (s *server) execute(ctx context.Context, t replkv.Txn, a touched, out *txn) (replkv.TxnResult, error) {
	res, err := s.commit(ctx, t, a)
	if !errors.Is(err, replkv.ErrTooLarge) || !slices.ContainsFunc(slices.Concat(t.Then, t.Else), returnsItems) {
		return res, err
	}
	if res, err = s.commit(ctx, replkv.Txn{If: t.If, Then: onlyWrites(t.Then), Else: onlyWrites(t.Else)}, a); err != nil {
		return res, err
	}
	if _, err := s.db.Revision(ctx, replkv.AtLeast(res.Revision)); err != nil {
		return res, errUnreadable(res.Revision, err)
	}
	ops := t.Then
	if !res.Succeeded {
		ops = t.Else
	}
	before := res.Revision
	written := res.Results
	res.Results = make([]replkv.OpResult, len(ops))
	for i := range ops {
		if ops[i].Kind == replkv.OpGet {
			continue
		}
		res.Results[i] = written[0]
		written = written[1:]
		if changes(&ops[i], &res.Results[i]) {
			before = res.Revision - 1
		}
	}
	out.history = &midTxn{before: s.past(ctx, int64(before)), after: s.past(ctx, int64(res.Revision))}
	return res, nil
}

// errUnreadable replaces err, because etcd's errors would say that nothing was written.
func errUnreadable(rev replkv.Revision, err error) error {
	code := codes.Internal
	if s := status.Convert(err); s.Code() == codes.ResourceExhausted {
		code = s.Code()
		err = errors.New(s.Message())
	}
	return status.Errorf(code, "replkv: the transaction was applied at revision %d, but its results could not be read: %v", rev, err)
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

// midTxn is the state between two operations of a transaction. A transaction changes each key at
// most once, so a key is either as it was before the transaction, or as it is afterwards.
type midTxn struct {
	before, after scanner
	done          []replkv.Op // the writes so far
}

// read serves a range request.
func (m *midTxn) read(r *pb.RangeRequest, c *collector) (*pb.RangeResponse, error) {
	scan := scanner(m.scan)
	return c.serve(scan, r, func(last string) (int64, error) { return scan.count(after(keyRange(r.Key, r.RangeEnd), last)) })
}

// pass moves on to the state after a write. It returns the previous items, if the write asks for them.
func (m *midTxn) pass(write replkv.Op, c *collector) (prev []*mvccpb.KeyValue, err error) {
	if write.ReturnPrev {
		all := query{RangeRequest: new(pb.RangeRequest), scan: m.scan, keys: write.Range}
		resp, err := c.respond(all, nil)
		if err != nil {
			return nil, err
		}
		prev = resp.Kvs
	}
	m.done = append(m.done, write)
	return prev, nil
}

// scan is a scanner for this state. It supports Limit and KeysOnly.
func (m *midTxn) scan(r replkv.Range, opts ...replkv.ScanOption) iter.Seq2[replkv.Item, error] {
	var o kv.ScanOptions
	for _, opt := range opts {
		opt.ApplyScan(&o)
	}
	return func(yield func(replkv.Item, error) bool) {
		n := 0
		for item, err := range m.items(r, append(slices.Clip(opts), replkv.Limit(0))) {
			if n++; !yield(item, err) || err != nil || n == o.Limit {
				return
			}
		}
	}
}

// items merges the keys that have not been written yet with those that have been set.
func (m *midTxn) items(r replkv.Range, opts []replkv.ScanOption) iter.Seq2[replkv.Item, error] {
	return func(yield func(replkv.Item, error) bool) {
		set := m.setIn(r)
		yieldSet := func() bool {
			key := set[0]
			set = set[1:]
			for item, err := range m.after(replkv.Key(key), opts...) {
				return yield(item, err)
			}
			return true
		}
		for item, err := range m.before(r, opts...) {
			for err == nil && len(set) > 0 && set[0] <= item.Key {
				if !yieldSet() {
					return
				}
			}
			written := err == nil && slices.ContainsFunc(m.done, func(w replkv.Op) bool { return w.Range.Contains(item.Key) })
			if !written && !yield(item, err) {
				return
			}
		}
		for len(set) > 0 && yieldSet() {
		}
	}
}

// setIn returns the sorted keys in r that have been set so far.
func (m *midTxn) setIn(r replkv.Range) (keys []string) {
	for _, w := range m.done {
		if key, _ := w.Range.Single(); w.Kind == replkv.OpSet && r.Contains(key) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}
