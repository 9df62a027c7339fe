package etcd

import (
	"cmp"
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/kv"
)

func (s *kvServer) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	access, err := s.checkTxn(r)
	if err != nil {
		return nil, err
	}
	if err := s.mayTxn(ctx, access); err != nil {
		return nil, err
	}
	var t *txn
	switch {
	case readOnly(r):
		t, err = s.readTxn(ctx, r, access)
	case isPlain(r):
		t, err = s.plainTxn(ctx, r, access)
	default:
		t, err = s.resolvedTxn(ctx, r, access)
	}
	if err != nil {
		return nil, grpcError(ctx, err)
	}
	resp, err := t.response(r)
	if err != nil {
		return nil, errUnreadable(t.rev, err)
	}
	resp.Header = s.header(t.rev)
	return resp, nil
}

// txn is the result of a transaction.
type txn struct {
	rev replkv.Revision
	// branches contains the result of each comparison: first that of r, then those of the transactions
	// nested in the executed branch.
	branches []bool
	ops      []replkv.Op // from the executed branches, without nested transactions
	results  []replkv.OpResult
	reads    map[*pb.RangeRequest]*pb.RangeResponse // reads that are not in ops
	changed  bool                                   // whether any of the operations returned by next so far has changed something

	collector *collector
	// history is nil unless results lacks what the operations have read; see execute.
	history *midTxn
}

func (s *server) newTxn(ctx context.Context) *txn {
	return &txn{reads: map[*pb.RangeRequest]*pb.RangeResponse{}, collector: s.newCollector(ctx)}
}

// readTxn serves a read-only transaction. Only the size of the response limits its results.
func (s *server) readTxn(ctx context.Context, r *pb.TxnRequest, a touched) (t *txn, err error) {
	serializable, newest := true, true
	for _, op := range append(r.Success[:len(r.Success):len(r.Success)], r.Failure...) {
		serializable = serializable && op.GetRequestRange().Serializable
		newest = newest && op.GetRequestRange().Revision <= 0
	}
	err = s.view(ctx, serializable, newest, func(tx *replkv.ReadTx) error {
		held, _, err := holds(tx, r.Compare)
		if err != nil {
			return err
		}
		t = s.newTxn(ctx)
		t.rev = tx.Revision()
		t.branches = []bool{held}
		for _, op := range branch(r, held) {
			if t.reads[op.GetRequestRange()], err = s.read(ctx, tx, op.GetRequestRange(), t.collector); err != nil {
				return err
			}
		}
		return nil
	})
	return t, cmp.Or(s.still(ctx, "Txn", a.reads...), err) // an error also reveals which branch was taken
}

// commit executes t. If the transaction reads, it runs only on condition that the users and roles
// are those that it was checked against. Otherwise, a transaction that waits for a leader could read
// data that was written after its user had been deleted.
func (s *server) commit(ctx context.Context, t replkv.Txn, a touched) (replkv.TxnResult, error) {
	if len(a.reads) == 0 {
		return s.db.Txn(ctx, t)
	}
	for age := replkv.Local(); ; {
		u, err := s.guard.users(ctx, age)
		if err == nil {
			err = cmp.Or(u.may(ctx, replkv.Access{Kind: replkv.AccessRead, Ranges: a.reads}), u.may(ctx, replkv.Access{Kind: replkv.AccessWrite, Ranges: a.writes}))
		}
		if err != nil {
			return replkv.TxnResult{}, err
		}
		same := replkv.Compare{Range: replkv.Key(usersKey), Target: replkv.TargetModRevision, Is: replkv.Equal, Number: int64(u.changed)}
		res, err := s.db.Txn(ctx, replkv.Txn{If: []replkv.Compare{same}, Then: []replkv.Op{replkv.TxnOp(t)}})
		if err != nil {
			return replkv.TxnResult{}, err
		}
		if res.Succeeded {
			inner := res.Results[0].Txn
			return replkv.TxnResult{Succeeded: inner.Succeeded, Revision: res.Revision, Results: inner.Results}, nil
		}
		age = replkv.AtLeast(res.Revision)
	}
}

// plainTxn serves a transaction that means the same in replkv as in etcd.
func (s *server) plainTxn(ctx context.Context, r *pb.TxnRequest, a touched) (*txn, error) {
	t := convert(r)
	out := s.newTxn(ctx)
	res, err := s.execute(ctx, t, a, out)
	if err != nil {
		return nil, err
	}
	out.rev = res.Revision
	out.branches = []bool{res.Succeeded}
	out.ops = t.Then
	out.results = res.Results
	if !res.Succeeded {
		out.ops = t.Else
	}
	return out, nil
}

func branch(r *pb.TxnRequest, held bool) []*pb.RequestOp {
	if held {
		return r.Success
	}
	return r.Failure
}

// response creates the response for r from the results in t. The header of each nested response
// contains the revision at that point in the transaction. It fails only if it reads the history.
func (t *txn) response(r *pb.TxnRequest) (*pb.TxnResponse, error) {
	before := t.rev
	for i := range t.results {
		if changes(&t.ops[i], &t.results[i]) {
			before = t.rev - 1
		}
	}
	return t.branch(r, before)
}

func changes(op *replkv.Op, res *replkv.OpResult) bool {
	return op.Kind == replkv.OpSet || op.Kind == replkv.OpDelete && res.Count > 0
}

func (t *txn) next() (op *replkv.Op, res *replkv.OpResult) {
	op, res = &t.ops[0], &t.results[0]
	t.ops, t.results = t.ops[1:], t.results[1:]
	t.changed = t.changed || changes(op, res)
	return op, res
}

// nextRange returns the response for r, which is the next request.
func (t *txn) nextRange(r *pb.RangeRequest) (*pb.RangeResponse, error) {
	if read := t.reads[r]; read != nil {
		return read, nil
	}
	_, res := t.next()
	count := res.Count
	if fetchLimit(r) > 0 && !r.CountOnly {
		_, all := t.next()
		count = all.Count
	}
	if t.history != nil {
		return t.history.read(r, t.collector)
	}
	return rangeResponse(r, 0, res.Items, count), nil
}

// nextWrite returns the result of the next operation, which is a write, and the previous items.
func (t *txn) nextWrite() (count int64, prev []*mvccpb.KeyValue, err error) {
	op, res := t.next()
	if t.history == nil {
		return res.Count, keyValues(res.Items), nil
	}
	prev, err = t.history.pass(*op, t.collector)
	return res.Count, prev, err
}

func (t *txn) branch(r *pb.TxnRequest, before replkv.Revision) (*pb.TxnResponse, error) {
	resp := &pb.TxnResponse{Header: &pb.ResponseHeader{}, Succeeded: t.branches[0]}
	t.branches = t.branches[1:]
	header := func() *pb.ResponseHeader {
		if t.changed {
			return &pb.ResponseHeader{Revision: int64(t.rev)}
		}
		return &pb.ResponseHeader{Revision: int64(before)}
	}
	for _, op := range branch(r, resp.Succeeded) {
		out := &pb.ResponseOp{}
		switch op := op.Request.(type) {
		case *pb.RequestOp_RequestTxn:
			nested, err := t.branch(op.RequestTxn, before)
			if err != nil {
				return nil, err
			}
			out.Response = &pb.ResponseOp_ResponseTxn{ResponseTxn: nested}
		case *pb.RequestOp_RequestRange:
			read, err := t.nextRange(op.RequestRange)
			if err != nil {
				return nil, err
			}
			read.Header = header()
			out.Response = &pb.ResponseOp_ResponseRange{ResponseRange: read}
		case *pb.RequestOp_RequestPut:
			_, prev, err := t.nextWrite()
			if err != nil {
				return nil, err
			}
			put := &pb.PutResponse{Header: header()}
			if op.RequestPut.PrevKv && len(prev) > 0 {
				put.PrevKv = prev[0]
			}
			out.Response = &pb.ResponseOp_ResponsePut{ResponsePut: put}
		case *pb.RequestOp_RequestDeleteRange:
			deleted, prev, err := t.nextWrite()
			if err != nil {
				return nil, err
			}
			out.Response = &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: &pb.DeleteRangeResponse{
				Header:  header(),
				Deleted: deleted,
				PrevKvs: prev,
			}}
		}
		resp.Responses = append(resp.Responses, out)
	}
	return resp, nil
}

// readOnly reports whether etcd considers the transaction read-only, which it never does if there
// are nested transactions.
func readOnly(r *pb.TxnRequest) bool {
	for _, held := range []bool{true, false} {
		for _, op := range branch(r, held) {
			if op.GetRequestRange() == nil {
				return false
			}
		}
	}
	return true
}

// isPlain reports whether r means the same in replkv as in etcd.
func isPlain(r *pb.TxnRequest) bool {
	for _, c := range r.Compare {
		if compare(c).Number < 0 {
			return false
		}
	}
	for _, held := range []bool{true, false} {
		for _, op := range branch(r, held) {
			put := op.GetRequestPut()
			if op.GetRequestTxn() != nil || op.GetRequestRange().GetRevision() != 0 || put != nil && (put.IgnoreValue || put.IgnoreLease || put.Lease < 0) {
				return false
			}
		}
	}
	return true
}

func convert(r *pb.TxnRequest) replkv.Txn {
	var t replkv.Txn
	for _, c := range r.Compare {
		t.If = append(t.If, compare(c))
	}
	for _, op := range r.Success {
		t.Then = append(t.Then, convertOp(op)...)
	}
	for _, op := range r.Failure {
		t.Else = append(t.Else, convertOp(op)...)
	}
	return t
}

// convertOp returns the operations for op. A range with a limit needs a second operation to count
// the keys.
func convertOp(op *pb.RequestOp) []replkv.Op {
	switch op := op.Request.(type) {
	case *pb.RequestOp_RequestRange:
		r := op.RequestRange
		get := replkv.GetOp(keyRange(r.Key, r.RangeEnd))
		count := get
		count.CountOnly = true
		if r.CountOnly {
			return []replkv.Op{count}
		}
		get.Limit, get.KeysOnly = fetchLimit(r), fetchKeysOnly(r)
		if get.Limit > 0 {
			return []replkv.Op{get, count}
		}
		return []replkv.Op{get}
	case *pb.RequestOp_RequestPut:
		set := replkv.SetOp(string(op.RequestPut.Key), op.RequestPut.Value)
		set.Lease, set.ReturnPrev = replkv.LeaseID(max(0, op.RequestPut.Lease)), op.RequestPut.PrevKv
		return []replkv.Op{set}
	case *pb.RequestOp_RequestDeleteRange:
		del := replkv.DeleteOp(keyRange(op.RequestDeleteRange.Key, op.RequestDeleteRange.RangeEnd))
		del.ReturnPrev = op.RequestDeleteRange.PrevKv
		return []replkv.Op{del}
	}
	return []replkv.Op{replkv.TxnOp(convert(op.GetRequestTxn()))}
}

var (
	targets = map[pb.Compare_CompareTarget]kv.Target{
		pb.Compare_VERSION: replkv.TargetVersion, pb.Compare_CREATE: replkv.TargetCreateRevision, pb.Compare_MOD: replkv.TargetModRevision,
		pb.Compare_VALUE: replkv.TargetValue, pb.Compare_LEASE: replkv.TargetLease,
	}
	relations = map[pb.Compare_CompareResult]kv.Relation{
		pb.Compare_EQUAL: replkv.Equal, pb.Compare_NOT_EQUAL: replkv.NotEqual, pb.Compare_LESS: replkv.Less, pb.Compare_GREATER: replkv.Greater,
	}
)

func compare(c *pb.Compare) replkv.Compare {
	out := replkv.Compare{Range: keyRange(c.Key, c.RangeEnd), Target: targets[c.Target], Is: relations[c.Result]}
	switch c.Target {
	case pb.Compare_VERSION:
		out.Number = c.GetVersion()
	case pb.Compare_CREATE:
		out.Number = c.GetCreateRevision()
	case pb.Compare_MOD:
		out.Number = c.GetModRevision()
	case pb.Compare_LEASE:
		out.Number = c.GetLease()
	case pb.Compare_VALUE:
		out.Value = c.GetValue()
	}
	return out
}

// checkTxn returns an error if etcd would refuse the transaction. Otherwise, it returns what the
// transaction may read and write.
func (s *kvServer) checkTxn(r *pb.TxnRequest) (a touched, err error) {
	if err := a.check(r, s.MaxTxnOps, 1); err != nil {
		return a, err
	}
	if err := s.checkSize(r); err != nil {
		return a, err
	}
	writes := convert(r)
	removeReads(&writes)
	if writes.Validate() != nil { // check has already caught all other errors that Validate could return
		return a, rpctypes.ErrGRPCDuplicateKey
	}
	return a, nil
}

// mayTxn returns an error unless the transaction is permitted. It checks the writes first, because
// that makes this member's permissions recent enough to check the reads.
func (s *kvServer) mayTxn(ctx context.Context, a touched) error {
	for _, lease := range a.leases {
		if err := s.mayLease(ctx, "Txn", lease); err != nil {
			return err
		}
	}
	if len(a.writes) > 0 {
		if err := s.may(ctx, replkv.AccessWrite, "Txn", a.writes...); err != nil {
			return err
		}
	}
	if len(a.reads) > 0 || len(a.writes) == 0 { // even an empty transaction returns the revision
		return s.may(ctx, replkv.AccessRead, "Txn", a.reads...)
	}
	return nil
}

// removeReads removes the comparisons, because checkTxn only needs Validate to find duplicate keys.
func removeReads(t *replkv.Txn) {
	t.If = nil
	for _, ops := range [][]replkv.Op{t.Then, t.Else} {
		for _, op := range ops {
			if op.Txn != nil {
				removeReads(op.Txn)
			}
		}
	}
}

// touched contains what a transaction may read and write.
type touched struct {
	reads, writes []replkv.Range
	leases        []int64
}

func (a *touched) check(r *pb.TxnRequest, maxOps, depth int) error {
	ops := max(len(r.Compare), len(r.Success), len(r.Failure))
	if ops > maxOps {
		return rpctypes.ErrGRPCTooManyOps
	}
	if depth > kv.MaxTxnDepth {
		return status.Errorf(codes.InvalidArgument, "replkv: transactions must not be nested more than %d levels deep", kv.MaxTxnDepth)
	}
	for _, c := range r.Compare {
		if err := checkKey(c.Key, c.RangeEnd); err != nil {
			return err
		}
		if targets[c.Target] == 0 || relations[c.Result] == 0 {
			return status.Errorf(codes.InvalidArgument, "replkv: unknown comparison %v %v", c.Target, c.Result)
		}
		a.reads = append(a.reads, keyRange(c.Key, c.RangeEnd))
	}
	for _, held := range []bool{true, false} {
		for _, op := range branch(r, held) {
			var err error
			switch op := op.Request.(type) {
			case *pb.RequestOp_RequestRange:
				err = checkRange(op.RequestRange)
				a.reads = append(a.reads, keyRange(op.RequestRange.Key, op.RequestRange.RangeEnd))
			case *pb.RequestOp_RequestPut:
				err = checkPut(op.RequestPut)
				a.write(replkv.Key(string(op.RequestPut.Key)), op.RequestPut.PrevKv)
				a.leases = append(a.leases, op.RequestPut.Lease)
			case *pb.RequestOp_RequestDeleteRange:
				err = checkKey(op.RequestDeleteRange.Key, op.RequestDeleteRange.RangeEnd)
				a.write(keyRange(op.RequestDeleteRange.Key, op.RequestDeleteRange.RangeEnd), op.RequestDeleteRange.PrevKv)
			case *pb.RequestOp_RequestTxn:
				err = a.check(op.RequestTxn, maxOps-ops, depth+1)
			default:
				err = rpctypes.ErrGRPCKeyNotFound
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func (a *touched) write(r replkv.Range, returnPrev bool) {
	a.writes = append(a.writes, r)
	if returnPrev {
		a.reads = append(a.reads, r)
	}
}
