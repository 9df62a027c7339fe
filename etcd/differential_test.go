package etcd_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/etcd"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/replkvtest"
)

// startEtcd starts a real etcd server with a single member, and returns its address.
func startEtcd(t testing.TB, dir string) string {
	t.Helper()
	cfg := embed.NewConfig()
	cfg.Dir, cfg.LogLevel, cfg.LogOutputs = dir, "fatal", []string{"/dev/null"}
	cfg.UnsafeNoFsync, cfg.BcryptCost = true, uint(bcrypt.MinCost)
	any := []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}
	cfg.ListenClientUrls, cfg.ListenPeerUrls, cfg.AdvertiseClientUrls = any, any, any
	e, err := embed.StartEtcd(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(e.Close)
	<-e.Server.ReadyNotify()
	return e.Clients[0].Addr().String()
}

// TestLikeEtcd sends the same random requests to a real etcd and to a store, and compares the
// responses.
func TestLikeEtcd(t *testing.T) {
	sweep.Heavy(t)
	t.Run("one member", func(t *testing.T) {
		t.Parallel()
		likeEtcd(t, replkvtest.Open(t), func() {}, 2500, 0, 1)
	})
	t.Run("a follower", func(t *testing.T) {
		t.Parallel()
		c := replkvtest.NewCluster(t, 3, replkvtest.WithConfig(func(_ int, cfg *replkv.Config) { cfg.HistoryAge = -1 }))
		c.WaitReady()
		changeLeader := func() {
			if err := c.DB(0).TransferLeadership(t.Context(), ""); err != nil {
				t.Error(err)
			}
		}
		likeEtcd(t, c.DB((c.Leader()+1)%3), changeLeader, 600, 10, 11)
	})
}

// likeEtcd sends the given number of requests for each seed, and calls between halfway.
func likeEtcd(t *testing.T, db *replkv.DB, between func(), requests int, seeds ...uint64) {
	theirs := connect(t, startEtcd(t, t.TempDir()))
	ours := connect(t, serve(t, db, etcd.Options{}))
	for _, seed := range seeds {
		live := watchBoth(t, seed, theirs, ours, false)
		compare(t, seed, theirs.ActiveConnection(), ours.ActiveConnection(), requests/2)
		between()
		compare(t, seed+100, theirs.ActiveConnection(), ours.ActiveConnection(), requests/2)
		live()
		watchBoth(t, seed, theirs, ours, true)()
	}
}

// watchBoth creates the same random watches on both servers. It returns a function that compares
// what they have delivered so far.
func watchBoth(t *testing.T, seed uint64, theirs, ours *clientv3.Client, past bool) func() {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 1))}
	now, err := theirs.Get(t.Context(), "a")
	if err != nil {
		t.Fatal(err)
	}
	requests := []*pb.WatchCreateRequest{{Key: []byte("a")}} // etcd only reports progress if there is a watch
	for range 40 {
		r := &pb.WatchCreateRequest{Key: g.key(), RangeEnd: g.end(), PrevKv: g.one(2), Fragment: g.one(3)}
		for range g.IntN(3) {
			r.Filters = append(r.Filters, pb.WatchCreateRequest_FilterType(g.IntN(2)))
		}
		if !past && g.one(10) { // if a compaction ends a watch, etcd does not free its ID until the client cancels it
			r.WatchId = g.Int64N(10)
		}
		// etcd does not report progress as long as there is a watch that starts at a future revision.
		if past {
			r.StartRevision = now.Header.Revision - g.Int64N(40)
		} else if g.one(3) {
			r.StartRevision = now.Header.Revision + g.Int64N(100)
		}
		requests = append(requests, r)
	}
	want, got := watchAll(t, theirs, requests), watchAll(t, ours, requests)
	return func() {
		want, got := want(), got()
		for i := range max(len(want), len(got)) {
			if i >= len(want) || i >= len(got) || !proto.Equal(want[i], got[i]) && (past || !lacksPrevious(want[i], got[i])) {
				t.Fatalf("seed %d, past %v: answer %d of %d and %d\netcd:   %v\nreplkv: %v", seed, past, i, len(want), len(got),
					want[i:min(i+3, len(want))], got[i:min(i+3, len(got))])
			}
		}
		t.Logf("seed %d: %d answers to watches", seed, len(want))
	}
}

// lacksPrevious reports whether the events differ only because etcd compacted the previous item
// before sending the event.
func lacksPrevious(want, got proto.Message) bool {
	a, ok := want.(*mvccpb.Event)
	b, too := got.(*mvccpb.Event)
	return ok && too && a.PrevKv == nil && a.Type == b.Type && proto.Equal(a.Kv, b.Kv)
}

// watchAll creates watches on one stream. It returns a function that waits for all events up to the
// current revision, and returns them in the order of the watches.
func watchAll(t *testing.T, c *clientv3.Client, requests []*pb.WatchCreateRequest) func() []proto.Message {
	stream, err := pb.NewWatchClient(c.ActiveConnection()).Watch(within(t, time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	created, progress := make(chan bool), make(chan int64)
	var sending sync.Mutex
	send := func(r *pb.WatchRequest) {
		sending.Lock()
		defer sending.Unlock()
		stream.Send(r) // Recv returns the error
	}
	out := map[int64][]proto.Message{}
	go func() { // receives continuously, because etcd may compact the history before a slow watch has received it
		defer close(progress)
		ended := map[int64]bool{}
		for {
			r, err := stream.Recv()
			if err != nil {
				return
			}
			for _, e := range r.Events {
				out[r.WatchId] = append(out[r.WatchId], e)
			}
			switch {
			case r.CompactRevision > 0: // etcd does not report progress until the client cancels this watch
				ended[r.WatchId] = true
				send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: r.WatchId}}})
			case r.WatchId == -1 && !r.Created:
				progress <- r.Header.Revision
			}
			if r.Created || r.Canceled && (r.CompactRevision > 0 || !ended[r.WatchId]) {
				normalize(r.ProtoReflect())
				out[r.WatchId] = append(out[r.WatchId], r)
			}
			if r.Created {
				created <- true
			}
		}
	}()
	for _, r := range requests {
		send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}})
		<-created
	}
	return func() []proto.Message {
		now, err := c.Get(t.Context(), "a")
		if err != nil {
			t.Fatal(err)
		}
		// etcd does not report progress until all watches have caught up.
		for tick := time.NewTicker(50 * time.Millisecond); ; {
			select {
			case rev, ok := <-progress:
				if !ok {
					t.Fatal(c.Endpoints(), "the stream has ended")
				}
				if rev < now.Header.Revision {
					continue
				}
				var all []proto.Message
				for _, id := range slices.Sorted(maps.Keys(out)) {
					all = append(all, out[id]...)
				}
				return all
			case <-tick.C:
				send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}})
			}
		}
	}
}

func compare(t *testing.T, seed uint64, theirs, ours *grpc.ClientConn, n int) {
	ctx := within(t, time.Minute)
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0))}
	first, _ := call(ctx, theirs, "KV/Range", &pb.RangeRequest{Key: []byte("a")})
	g.rev = revision(first)
	unlike := 0
	for i := range n {
		method, req := g.request()
		got, gotErr := call(ctx, ours, method, req)
		if txn, ok := req.(*pb.TxnRequest); ok && rpctypes.ErrorDesc(gotErr) == rpctypes.ErrorDesc(rpctypes.ErrGRPCDuplicateKey) {
			if _, err := call(ctx, theirs, method, never(txn)); err == nil {
				unlike++ // a documented difference: the transaction puts and deletes the same key, see README.md
				continue
			}
		}
		want, wantErr := call(ctx, theirs, method, req)
		if fmt.Sprint(wantErr) != fmt.Sprint(gotErr) || !proto.Equal(want, got) {
			t.Fatalf("seed %d, request %d: %s %v\netcd:   %v %v\nreplkv: %v %v", seed, i, method, req, want, wantErr, got, gotErr)
		}
		g.rev = max(g.rev, revision(want))
	}
	t.Logf("seed %d: %d requests, %d of them transactions that only etcd accepts", seed, n, unlike)
}

// The returned transaction contains r in a branch that is never executed, but etcd validates r
// anyway.
func never(r *pb.TxnRequest) *pb.TxnRequest {
	return &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: []byte("a"), Target: pb.Compare_VERSION, Result: pb.Compare_LESS}},
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: r}}},
	}
}

func call(ctx context.Context, c *grpc.ClientConn, method string, req proto.Message) (proto.Message, error) {
	resp := responseTo(method)
	var err error
	if method == "KV/RangeStream" {
		err = readStream(ctx, c, proto.Clone(req).(*pb.RangeRequest), resp.(*pb.RangeResponse))
	} else {
		err = c.Invoke(ctx, "/etcdserverpb."+method, proto.Clone(req), resp)
	}
	normalize(resp.ProtoReflect())
	if leases, ok := resp.(*pb.LeaseLeasesResponse); ok { // etcd sorts them by expiry
		slices.SortFunc(leases.Leases, func(a, b *pb.LeaseStatus) int { return cmp.Compare(a.ID, b.ID) })
	}
	return resp, err
}

// readStream combines the messages in a RangeStream.
func readStream(ctx context.Context, c *grpc.ClientConn, req *pb.RangeRequest, all *pb.RangeResponse) error {
	stream, err := pb.NewKVClient(c).RangeStream(ctx, req)
	for err == nil {
		var part *pb.RangeStreamResponse
		if part, err = stream.Recv(); err == nil {
			proto.Merge(all, part.RangeResponse)
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// responseTo returns an empty response for a method such as KV/Put.
func responseTo(method string) proto.Message {
	service, name, _ := strings.Cut(method, "/")
	if method == "KV/RangeStream" {
		name = "Range" // readStream combines the messages
	}
	d := pb.File_rpc_proto.Services().ByName(protoreflect.Name(service)).Methods().ByName(protoreflect.Name(name))
	m, err := protoregistry.GlobalTypes.FindMessageByName(d.Output().FullName())
	if err != nil {
		panic(err)
	}
	return m.New().Interface()
}

// normalize sets all cluster-specific IDs and terms in headers to 1, except those that are 0.
func normalize(m protoreflect.Message) {
	if h, ok := m.Interface().(*pb.ResponseHeader); ok {
		h.ClusterId, h.MemberId, h.RaftTerm = min(h.ClusterId, 1), min(h.MemberId, 1), min(h.RaftTerm, 1)
		return
	}
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.Message() == nil || f.IsMap():
		case f.IsList():
			for i := range v.List().Len() {
				normalize(v.List().Get(i).Message())
			}
		default:
			normalize(v.Message())
		}
		return true
	})
}

func revision(m proto.Message) int64 {
	if h, ok := m.(interface{ GetHeader() *pb.ResponseHeader }); ok {
		return h.GetHeader().GetRevision()
	}
	return 0
}

// generator creates random requests that use only a few different keys, so that they conflict.
type generator struct {
	*rand.Rand
	rev int64 // the newest revision in any response so far
}

func (g *generator) one(n int) bool { return g.IntN(n) == 0 }

func (g *generator) key() []byte {
	if g.one(200) {
		return nil
	}
	return []byte(strings.Repeat(string(rune('a'+g.IntN(4))), 1+g.IntN(2)))
}

func (g *generator) end() []byte {
	switch g.IntN(4) {
	case 0:
		return []byte{0}
	case 1:
		return g.key()
	}
	return nil
}

func (g *generator) lease() int64 {
	if g.one(4) {
		return 1 + g.Int64N(4)
	}
	return 0
}

func (g *generator) revision() int64 {
	if g.one(4) {
		return max(0, g.rev-g.Int64N(12)+2)
	}
	return 0
}

func (g *generator) request() (string, proto.Message) {
	switch n := g.IntN(100); {
	case n < 20:
		return "KV/Range", g.read()
	case n < 25:
		r := g.read()
		if r.SortOrder == pb.RangeRequest_NONE && r.Limit > 0 {
			r.SortTarget = pb.RangeRequest_KEY // for any other target, etcd includes the extra item beyond the limit when sorting
		}
		return "KV/RangeStream", r
	case n < 45:
		return "KV/Put", g.put()
	case n < 52:
		return "KV/DeleteRange", g.delete()
	case n < 88:
		return "KV/Txn", g.txn(1)
	case n < 90:
		return "KV/Compact", &pb.CompactionRequest{Revision: max(2, g.rev-g.Int64N(20)+2)}
	case n < 94:
		return "Lease/LeaseGrant", &pb.LeaseGrantRequest{ID: 1 + g.Int64N(4), TTL: 1000}
	case n < 96:
		return "Lease/LeaseRevoke", &pb.LeaseRevokeRequest{ID: 1 + g.Int64N(4)}
	}
	return "Lease/LeaseLeases", &pb.LeaseLeasesRequest{}
}

func (g *generator) read() *pb.RangeRequest {
	r := &pb.RangeRequest{Key: g.key(), RangeEnd: g.end(), Revision: g.revision(), Serializable: g.one(3)}
	if g.one(2) {
		r.Limit = g.Int64N(5)
	}
	if g.one(3) {
		r.SortOrder, r.SortTarget = pb.RangeRequest_SortOrder(g.IntN(3)), pb.RangeRequest_SortTarget(g.IntN(5))
	}
	if g.one(6) {
		r.MinModRevision, r.MaxCreateRevision = g.revision(), g.revision()
	}
	if g.one(6) {
		r.MaxModRevision, r.MinCreateRevision = g.revision(), g.revision()
	}
	r.KeysOnly, r.CountOnly = g.one(5), g.one(8)
	return r
}

func (g *generator) put() *pb.PutRequest {
	r := &pb.PutRequest{Key: g.key(), Value: []byte(fmt.Sprint(g.IntN(10))), Lease: g.lease(), PrevKv: g.one(3)}
	if g.one(8) {
		r.IgnoreValue = true
		if !g.one(5) {
			r.Value = nil
		}
	}
	if g.one(8) {
		r.IgnoreLease = true
		if !g.one(5) {
			r.Lease = 0
		}
	}
	return r
}

func (g *generator) delete() *pb.DeleteRangeRequest {
	return &pb.DeleteRangeRequest{Key: g.key(), RangeEnd: g.end(), PrevKv: g.one(2)}
}

func (g *generator) txn(depth int) *pb.TxnRequest {
	r := &pb.TxnRequest{}
	for range g.IntN(3) {
		r.Compare = append(r.Compare, g.compare())
	}
	for range g.IntN(4) {
		r.Success = append(r.Success, g.op(depth))
	}
	for range g.IntN(4) {
		r.Failure = append(r.Failure, g.op(depth))
	}
	return r
}

func (g *generator) op(depth int) *pb.RequestOp {
	switch n := g.IntN(10); {
	case n < 4:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: g.put()}}
	case n < 5:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: g.delete()}}
	case n < 6 && depth < 4:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: g.txn(depth + 1)}}
	}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: g.read()}}
}

func (g *generator) compare() *pb.Compare {
	c := &pb.Compare{Key: g.key(), RangeEnd: g.end(), Target: pb.Compare_CompareTarget(g.IntN(5)), Result: pb.Compare_CompareResult(g.IntN(4))}
	switch c.Target {
	case pb.Compare_VERSION:
		c.TargetUnion = &pb.Compare_Version{Version: g.Int64N(4) - 1}
	case pb.Compare_CREATE:
		c.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: g.revision()}
	case pb.Compare_MOD:
		c.TargetUnion = &pb.Compare_ModRevision{ModRevision: g.revision()}
	case pb.Compare_VALUE:
		c.TargetUnion = &pb.Compare_Value{Value: []byte(fmt.Sprint(g.IntN(10)))}
	case pb.Compare_LEASE:
		c.TargetUnion = &pb.Compare_Lease{Lease: g.lease()}
	}
	return c
}
