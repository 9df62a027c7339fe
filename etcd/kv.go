package etcd

import (
	"bytes"
	"cmp"
	"context"
	"hash/fnv"
	"iter"
	"math"
	"slices"
	"sort"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/rpc/audit"
)

type kvServer struct {
	*server
	pb.UnsafeKVServer
}

func (s *kvServer) Range(ctx context.Context, r *pb.RangeRequest) (resp *pb.RangeResponse, err error) {
	if err := checkRange(r); err != nil {
		return nil, err
	}
	keys := keyRange(r.Key, r.RangeEnd)
	if err := s.may(ctx, replkv.AccessRead, "Range", keys); err != nil {
		return nil, err
	}
	rev, err := s.readable(ctx, r.Serializable, r.Revision <= 0)
	if err != nil {
		return nil, grpcError(ctx, err)
	}
	// readable has waited until this member's own state is recent enough, so the read can be local.
	if resp = s.get(ctx, r, rev); resp == nil {
		err = s.db.View(ctx, func(tx *replkv.ReadTx) error {
			resp, err = s.read(ctx, tx, r, s.newCollector(ctx))
			return err
		}, replkv.Local())
		if err != nil {
			return nil, grpcError(ctx, err)
		}
	}
	if err := s.still(ctx, "Range", keys); err != nil {
		return nil, err
	}
	resp.Header = s.header(replkv.Revision(resp.Header.Revision))
	return resp, nil
}

// get reads a single key with Get, which is faster than a View. It returns nil if the caller must
// use a View instead, for example because the key does not exist: the response needs a revision,
// and ErrNotFound does not include one.
func (s *kvServer) get(ctx context.Context, r *pb.RangeRequest, rev replkv.Revision) *pb.RangeResponse {
	if len(r.RangeEnd) > 0 || r.Revision > 0 || r.CountOnly {
		return nil
	}
	item, err := s.db.Get(ctx, string(r.Key), replkv.Local())
	if err != nil {
		return nil
	}
	return rangeResponse(r, int64(max(rev, item.ModRevision)), []replkv.Item{item}, 1)
}

// readable waits until this member's state is recent enough for a read, and returns its revision. newest is whether the
// read asks for no particular revision.
func (s *server) readable(ctx context.Context, serializable, newest bool) (rev replkv.Revision, err error) {
	if serializable {
		rev, err = s.revision(ctx)
	} else {
		rev, err = s.db.Revision(ctx)
	}
	if compacted, _ := s.store.History(); err != nil || !newest || rev > compacted {
		return rev, err
	}
	s.makeWatchable(ctx)
	return s.db.Revision(ctx, replkv.Local())
}

func (s *server) view(ctx context.Context, serializable, newest bool, fn func(*replkv.ReadTx) error) error {
	if _, err := s.readable(ctx, serializable, newest); err != nil {
		return err
	}
	return s.db.View(ctx, fn, replkv.Local())
}

type scanner func(r replkv.Range, opts ...replkv.ScanOption) iter.Seq2[replkv.Item, error]

// at returns a scanner for the state at revision rev, where 0 means tx's revision.
func (s *server) at(ctx context.Context, tx *replkv.ReadTx, rev int64) (scanner, error) {
	switch newest := int64(tx.Revision()); {
	case rev <= 0 || rev == newest:
		return tx.Scan, nil
	case rev > newest:
		return nil, replkv.ErrFutureRevision
	case rev < s.compacted():
		return nil, replkv.ErrCompacted
	}
	return s.past(ctx, rev), nil
}

func (s *server) past(ctx context.Context, rev int64) scanner {
	return func(r replkv.Range, opts ...replkv.ScanOption) iter.Seq2[replkv.Item, error] {
		return s.db.Scan(ctx, r, append(opts, replkv.AtRevision(replkv.Revision(rev)), replkv.Local())...)
	}
}

// count returns the number of keys in r.
func (scan scanner) count(r replkv.Range) (n int64, err error) {
	for _, err := range scan(r, replkv.KeysOnly()) {
		if err != nil {
			return 0, err
		}
		n++
	}
	return n, nil
}

// value returns the value of a key that exists.
func (scan scanner) value(key string) ([]byte, error) {
	for item, err := range scan(replkv.Key(key)) {
		return item.Value, err
	}
	return nil, replkv.ErrNotFound
}

// read serves a range request. The response's header contains only the revision.
func (s *server) read(ctx context.Context, tx *replkv.ReadTx, r *pb.RangeRequest, c *collector) (*pb.RangeResponse, error) {
	scan, err := s.at(ctx, tx, r.Revision)
	if err != nil {
		return nil, err
	}
	rev := cmp.Or(replkv.Revision(max(0, r.Revision)), tx.Revision())
	resp, err := c.serve(scan, r, func(last string) (int64, error) {
		return s.countAfter(ctx, scan, rev, keyRange(r.Key, r.RangeEnd), last)
	})
	if err != nil {
		return nil, err
	}
	resp.Header.Revision = int64(tx.Revision())
	return resp, nil
}

// after returns the part of r that comes after key.
func after(r replkv.Range, key string) replkv.Range {
	if _, to, open := r.Bounds(); !open {
		return replkv.Between(key+"\x00", to)
	}
	return replkv.From(key + "\x00")
}

// fetchLimit returns how many items must be read for r, or 0 for all of them. The limit is r.Limit
// plus one, as in etcd.
func fetchLimit(r *pb.RangeRequest) int {
	if !inKeyOrder(r) || hasFilters(r) {
		return 0
	}
	return limitPlusOne(r)
}

// limitPlusOne returns 0 if r has no limit.
func limitPlusOne(r *pb.RangeRequest) int {
	if r.Limit <= 0 || r.Limit >= math.MaxInt32 {
		return 0
	}
	return int(r.Limit) + 1
}

func fetchKeysOnly(r *pb.RangeRequest) bool {
	return r.KeysOnly && r.SortTarget != pb.RangeRequest_VALUE
}

func inKeyOrder(r *pb.RangeRequest) bool {
	return r.SortOrder == pb.RangeRequest_NONE || r.SortTarget == pb.RangeRequest_KEY && r.SortOrder == pb.RangeRequest_ASCEND
}

func hasFilters(r *pb.RangeRequest) bool {
	return r.MinModRevision != 0 || r.MaxModRevision != 0 || r.MinCreateRevision != 0 || r.MaxCreateRevision != 0
}

func passesFilters(r *pb.RangeRequest, it replkv.Item) bool {
	within := func(rev replkv.Revision, lower, upper int64) bool {
		return (lower == 0 || int64(rev) >= lower) && (upper == 0 || int64(rev) <= upper)
	}
	return within(it.ModRevision, r.MinModRevision, r.MaxModRevision) && within(it.CreateRevision, r.MinCreateRevision, r.MaxCreateRevision)
}

// rangeResponse returns the response for r, given the items that were read. count is the number of
// keys in the range.
func rangeResponse(r *pb.RangeRequest, rev int64, items []replkv.Item, count int64) *pb.RangeResponse {
	resp := &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: rev}, Count: count}
	items = slices.DeleteFunc(items, func(it replkv.Item) bool { return !passesFilters(r, it) })
	sortItems(r, items)
	if r.Limit > 0 && int64(len(items)) > r.Limit {
		items = items[:r.Limit]
		resp.More = true
	}
	all := make([]mvccpb.KeyValue, len(items)) // one allocation for all items
	resp.Kvs = make([]*mvccpb.KeyValue, len(items))
	for i, it := range items {
		if fetchKeysOnly(r) {
			it.Lease = 0 // etcd does not return the lease in this case
		}
		if r.KeysOnly {
			it.Value = nil
		}
		resp.Kvs[i] = fill(&all[i], it)
	}
	return resp
}

// sortItems uses package sort, as etcd does, so that equal elements end up in the same order.
func sortItems(r *pb.RangeRequest, items []replkv.Item) {
	if r.SortTarget == pb.RangeRequest_KEY && r.SortOrder != pb.RangeRequest_DESCEND {
		return
	}
	order := itemOrder(r)
	sort.Slice(items, func(i, j int) bool { return order(items[i], items[j]) < 0 })
}

// itemOrder returns the order of r's response. etcd sorts by its target even if no sort order was requested.
func itemOrder(r *pb.RangeRequest) func(a, b replkv.Item) int {
	return func(a, b replkv.Item) int {
		if r.SortOrder == pb.RangeRequest_DESCEND {
			a, b = b, a
		}
		switch r.SortTarget {
		case pb.RangeRequest_VERSION:
			return cmp.Compare(a.Version, b.Version)
		case pb.RangeRequest_CREATE:
			return cmp.Compare(a.CreateRevision, b.CreateRevision)
		case pb.RangeRequest_MOD:
			return cmp.Compare(a.ModRevision, b.ModRevision)
		case pb.RangeRequest_VALUE:
			return bytes.Compare(a.Value, b.Value)
		}
		return cmp.Compare(a.Key, b.Key)
	}
}

// streamChunk is the approximate size of a message in a RangeStream.
const streamChunk = 1 << 20

func (s *kvServer) RangeStream(r *pb.RangeRequest, stream grpc.ServerStreamingServer[pb.RangeStreamResponse]) error {
	ctx := stream.Context()
	if err := checkRange(r); err != nil {
		return err
	}
	if !inKeyOrder(r) {
		return status.Error(codes.Unimplemented, "RangeStream does not support custom sort orders")
	}
	if hasFilters(r) {
		return status.Error(codes.Unimplemented, "RangeStream does not support revision filters")
	}
	all := keyRange(r.Key, r.RangeEnd)
	// This does not use a single View, because the stream may take longer than 10 s, after which a
	// View's snapshot expires.
	var newest int64
	err := s.view(ctx, r.Serializable, r.Revision <= 0, func(tx *replkv.ReadTx) error {
		newest = int64(tx.Revision())
		_, err := s.at(ctx, tx, r.Revision)
		return err
	})
	if err != nil {
		return grpcError(ctx, err)
	}
	if err := s.may(ctx, replkv.AccessRead, "RangeStream", all); err != nil {
		return err
	}
	if !r.CountOnly && (r.Limit == 0 || r.Limit >= audit.ManyKeys) && len(r.RangeEnd) > 0 { // clients stream only what may be large
		s.auditRead(ctx, "RangeStream", all)
	}
	rev := cmp.Or(max(0, r.Revision), newest)
	out := &pb.RangeResponse{}
	if r.CountOnly {
		out.Count, err = s.past(ctx, rev).count(all)
	} else {
		out, err = s.stream(ctx, rev, all, r, stream)
	}
	if err != nil {
		return grpcError(ctx, err)
	}
	out.Header = s.header(replkv.Revision(newest))
	return stream.Send(&pb.RangeStreamResponse{RangeResponse: out})
}

// stream sends all chunks except the last, which it returns. If there is a sort target but no sort
// order, it sorts each chunk separately, as etcd does.
func (s *kvServer) stream(ctx context.Context, rev int64, all replkv.Range, r *pb.RangeRequest, to grpc.ServerStreamingServer[pb.RangeStreamResponse]) (*pb.RangeResponse, error) {
	scan := s.past(ctx, rev)
	opts := []replkv.ScanOption{replkv.Limit(int(min(max(r.Limit, 0), math.MaxInt32)))}
	if fetchKeysOnly(r) {
		opts = append(opts, replkv.KeysOnly())
	}
	var chunk []replkv.Item
	size, count, last := 0, int64(0), ""
	for item, err := range scan(all, opts...) {
		if err != nil {
			return nil, err
		}
		if size > streamChunk {
			if err := to.Send(&pb.RangeStreamResponse{RangeResponse: &pb.RangeResponse{Kvs: rangeResponse(r, 0, chunk, 0).Kvs}}); err != nil {
				return nil, err
			}
			chunk = chunk[:0]
			size = 0
		}
		chunk = append(chunk, item)
		size += len(item.Key) + len(item.Value)
		count, last = count+1, item.Key
	}
	out := rangeResponse(r, 0, chunk, count)
	if r.Limit > 0 && count == r.Limit {
		rest, err := s.countAfter(ctx, scan, replkv.Revision(rev), all, last)
		if err != nil {
			return nil, err
		}
		out.Count, out.More = count+rest, rest > 0
	}
	return out, nil
}

func (s *kvServer) Put(ctx context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	if err := checkPut(r); err != nil {
		return nil, err
	}
	if r.PrevKv || r.IgnoreValue || r.IgnoreLease {
		resp, err := s.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: r}}}})
		if err != nil {
			return nil, err
		}
		put := resp.Responses[0].GetResponsePut()
		put.Header = resp.Header
		return put, nil
	}
	if err := s.checkSize(r); err != nil {
		return nil, err
	}
	if err := s.may(ctx, replkv.AccessWrite, "Put", replkv.Key(string(r.Key))); err != nil {
		return nil, err
	}
	if err := s.mayLease(ctx, "Put", r.Lease); err != nil {
		return nil, err
	}
	if r.Lease < 0 { // Grant never returns such a lease
		return nil, rpctypes.ErrGRPCLeaseNotFound
	}
	rev, err := s.db.Set(ctx, string(r.Key), r.Value, replkv.WithLease(replkv.LeaseID(r.Lease)))
	if err != nil {
		return nil, grpcError(ctx, err)
	}
	return &pb.PutResponse{Header: s.header(rev)}, nil
}

func (s *kvServer) DeleteRange(ctx context.Context, r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	if err := checkKey(r.Key, r.RangeEnd); err != nil {
		return nil, err
	}
	all := keyRange(r.Key, r.RangeEnd)
	if err := s.may(ctx, replkv.AccessWrite, "DeleteRange", all); err != nil {
		return nil, err
	}
	var opts []replkv.DeleteOption
	if r.PrevKv {
		if err := s.may(ctx, replkv.AccessRead, "DeleteRange", all); err != nil {
			return nil, err
		}
		opts = append(opts, replkv.ReturnPrev())
	}
	res, err := s.db.DeleteRange(ctx, all, opts...)
	if err != nil {
		return nil, grpcError(ctx, err)
	}
	if len(res.Prev) > 0 { // a follower may not have applied the deletion, and the changes of users before it
		if _, err := s.guard.since(ctx, res.Revision); err != nil {
			return nil, grpcError(ctx, err)
		}
		if err := s.still(ctx, "DeleteRange", all); err != nil {
			return nil, err
		}
	}
	return &pb.DeleteRangeResponse{Header: s.header(res.Revision), Deleted: res.Deleted, PrevKvs: keyValues(res.Prev)}, nil
}

func checkRange(r *pb.RangeRequest) error {
	_, order := pb.RangeRequest_SortOrder_name[int32(r.SortOrder)]
	_, target := pb.RangeRequest_SortTarget_name[int32(r.SortTarget)]
	if err := checkKey(r.Key, r.RangeEnd); err != nil {
		return err
	}
	if !order || !target {
		return rpctypes.ErrGRPCInvalidSortOption
	}
	return nil
}

func checkPut(r *pb.PutRequest) error {
	if err := checkKey(r.Key, nil); err != nil {
		return err
	}
	switch {
	case r.IgnoreValue && len(r.Value) != 0:
		return rpctypes.ErrGRPCValueProvided
	case r.IgnoreLease && r.Lease != 0:
		return rpctypes.ErrGRPCLeaseProvided
	}
	return nil
}

func keyValue(it replkv.Item) *mvccpb.KeyValue { return fill(&mvccpb.KeyValue{}, it) }

func fill(kv *mvccpb.KeyValue, it replkv.Item) *mvccpb.KeyValue {
	kv.Key, kv.Value, kv.Lease = []byte(it.Key), it.Value, int64(it.Lease)
	kv.CreateRevision, kv.ModRevision, kv.Version = int64(it.CreateRevision), int64(it.ModRevision), it.Version
	return kv
}

func keyValues(items []replkv.Item) []*mvccpb.KeyValue {
	return slices.Collect(func(yield func(*mvccpb.KeyValue) bool) {
		for _, it := range items {
			if !yield(keyValue(it)) {
				return
			}
		}
	})
}

func hashString(s string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(s))
	return h.Sum64()
}
