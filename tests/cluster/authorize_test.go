package cluster_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"

	"github.com/replkv/replkv"
	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// TestNoCallBypassesAuthorize checks that every method of the services fails if Authorize refuses
// all calls.
func TestNoCallBypassesAuthorize(t *testing.T) {
	db := replkvtest.Open(t)
	lease, err := db.Grant(t.Context(), time.Minute, kv.WithLeaseID(7))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := db.Set(t.Context(), "k", []byte("v"), kv.WithLease(lease)); err != nil {
		t.Fatal(err)
	}

	var mu sync.Mutex
	called := map[string]bool{}
	note := func(method string) {
		mu.Lock()
		defer mu.Unlock()
		called[method] = true
	}
	permit := true
	authorize := replkv.Authorize(func(_ context.Context, a replkv.Access) error {
		if permit {
			return nil
		}
		return errors.New("not you")
	})
	l := bufconn.Listen(1 << 20)
	srv := grpc.NewServer(
		grpc.UnaryInterceptor(func(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
			note(info.FullMethod)
			return next(ctx, req)
		}),
		grpc.StreamInterceptor(func(srv any, s grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
			note(info.FullMethod)
			return next(srv, s)
		}))
	if err := errors.Join(db.RegisterClient(srv, authorize), db.RegisterAdmin(srv, authorize)); err != nil {
		t.Fatal(err)
	}
	go srv.Serve(l)
	defer srv.Stop()
	conn, err := grpc.NewClient("passthrough:///x", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	session, err := replkvv1.NewKVClient(conn).OpenSession(t.Context(), &replkvv1.OpenSessionRequest{})
	if err != nil {
		t.Fatal(err)
	}
	permit = false
	before := db.Status()
	calls := everyCall(conn, session.GetSession())
	cluster := replkvv1.NewClusterClient(conn)
	calls["Status"] = unary(cluster.Status, &replkvv1.StatusRequest{})
	calls["Backup"] = stream(cluster.Backup, &replkvv1.BackupRequest{})
	calls["Scrub"] = unary(cluster.Scrub, &replkvv1.ScrubRequest{})
	calls["AcceptData"] = unary(cluster.AcceptData, &replkvv1.AcceptDataRequest{})
	kvs := replkvv1.NewKVClient(conn)
	calls["empty Txn"] = unary(kvs.Txn, &replkvv1.TxnRequest{})
	calls["empty nested Txn"] = unary(kvs.Txn, &replkvv1.TxnRequest{Then: []*replkvv1.Operation{{Operation: &replkvv1.Operation_Txn{Txn: &replkvv1.TxnRequest{}}}}})
	calls["Write of an invalid operation"] = unary(kvs.Write, &replkvv1.WriteRequest{Session: session.GetSession(), Seq: 2, Operations: []*replkvv1.WriteOperation{{}}})
	calls["TimeToLive of an unknown lease"] = unary(replkvv1.NewLeaseClient(conn).TimeToLive, &replkvv1.TimeToLiveRequest{Id: 99})
	calls["Write"] = func(ctx context.Context) error { // each operation is refused individually
		res, err := replkvv1.NewKVClient(conn).Write(ctx, &replkvv1.WriteRequest{Session: session.GetSession(), Seq: 1, Operations: everyWrite()})
		for i, r := range res.GetResults() {
			s := status.New(codes.OK, "").Proto()
			if err := proto.Unmarshal(r.GetError(), s); err != nil || codes.Code(s.GetCode()) != codes.PermissionDenied {
				t.Errorf("operation %d of Write: %v, %v", i, s, err)
			}
		}
		if err != nil {
			return err
		}
		return status.Error(codes.PermissionDenied, "each operation was refused")
	}
	for name, call := range calls {
		if err := call(t.Context()); status.Code(err) != codes.PermissionDenied {
			t.Errorf("%s: %v, want PERMISSION_DENIED", name, err)
		}
	}
	for service, info := range srv.GetServiceInfo() {
		for _, m := range info.Methods {
			if full := "/" + service + "/" + m.Name; !called[full] {
				t.Errorf("%s was not tried: add it to everyCall", full)
			}
		}
	}
	if after := db.Status(); after.Revision != before.Revision || after.Leases != before.Leases || after.CompactedRevision != before.CompactedRevision || !slices.EqualFunc(after.Members, before.Members, func(a, b replkv.MemberStatus) bool { return a.Member == b.Member }) {
		t.Errorf("a refused call had an effect: %+v, was %+v", after, before)
	}
}

// everyWrite returns one operation of each kind that a batch can contain.
func everyWrite() []*replkvv1.WriteOperation {
	k, all := []byte("k"), &replkvv1.Range{Open: true}
	return []*replkvv1.WriteOperation{
		{Operation: &replkvv1.WriteOperation_Set{Set: &replkvv1.SetRequest{Key: k}}},
		{Operation: &replkvv1.WriteOperation_Add{Add: &replkvv1.AddRequest{Key: k}}},
		{Operation: &replkvv1.WriteOperation_Delete{Delete: &replkvv1.DeleteRequest{Key: k}}},
		{Operation: &replkvv1.WriteOperation_DeleteRange{DeleteRange: &replkvv1.DeleteRangeRequest{Range: all}}},
		{Operation: &replkvv1.WriteOperation_Txn{Txn: &replkvv1.TxnRequest{Then: []*replkvv1.Operation{{Operation: &replkvv1.Operation_Delete{Delete: &replkvv1.DeleteOperation{Range: all}}}}}}},
		{Operation: &replkvv1.WriteOperation_Grant{Grant: &replkvv1.GrantRequest{Id: 8, TtlMs: 60_000}}},
		{Operation: &replkvv1.WriteOperation_Revoke{Revoke: &replkvv1.RevokeRequest{Id: 7}}},
		{Operation: &replkvv1.WriteOperation_Recreate{Recreate: &replkvv1.RecreateRequest{Id: 9, TtlMs: 60_000, RemainingMs: 30_000}}},
	}
}

func TestEveryWriteCoversAllKinds(t *testing.T) {
	kinds := (&replkvv1.WriteOperation{}).ProtoReflect().Descriptor().Oneofs().Get(0).Fields().Len()
	if n := len(everyWrite()); n != kinds {
		t.Errorf("everyWrite has %d operations, want one for each of the %d kinds", n, kinds)
	}
}

// TestAttachNeedsLeaseAccess checks that a client without write access to a lease's keys cannot
// attach a key of its own to the lease. If it could, the lease's owner could no longer keep the
// lease alive, and would lose its keys.
func TestAttachNeedsLeaseAccess(t *testing.T) {
	db := replkvtest.Open(t)
	srv := grpc.NewServer()
	if err := db.RegisterClient(srv, replkv.Authorize(func(ctx context.Context, a replkv.Access) error {
		md, _ := metadata.FromIncomingContext(ctx)
		if a.Kind == replkv.AccessRead || a.Within(kv.Prefix(md.Get("user")[0]+"/")) {
			return nil
		}
		return errors.New("not yours")
	})); err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go srv.Serve(l)
	defer srv.Stop()
	c, err := client.Dial(client.Config{Endpoints: []string{l.Addr().String()}, Insecure: true})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	owner, other := metadata.AppendToOutgoingContext(t.Context(), "user", "a"), metadata.AppendToOutgoingContext(t.Context(), "user", "b")

	lease, err := c.Grant(owner, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Set(owner, "a/lock", nil, kv.WithLease(lease)); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Set(other, "b/x", nil, kv.WithLease(lease)); !errors.Is(err, kv.ErrPermissionDenied) {
		t.Errorf("Set by another client: %v", err)
	}
	if _, err := c.Add(other, "b/x", 1, kv.WithLease(lease)); !errors.Is(err, kv.ErrPermissionDenied) {
		t.Errorf("Add by another client: %v", err)
	}
	put := kv.SetOp("b/x", nil)
	put.Lease = lease
	if _, err := c.Txn(other, kv.Txn{Else: []kv.Op{kv.TxnOp(kv.Txn{Then: []kv.Op{put}})}}); !errors.Is(err, kv.ErrPermissionDenied) {
		t.Errorf("Txn by another client: %v", err)
	}
	if _, err := c.Set(owner, "a/more", nil, kv.WithLease(lease)); err != nil {
		t.Errorf("Set by the owner: %v", err)
	}
	if _, err := c.KeepAliveOnce(owner, lease); err != nil {
		t.Errorf("KeepAliveOnce by the owner: %v", err)
	}
	if err := c.Revoke(owner, lease); err != nil {
		t.Errorf("Revoke by the owner: %v", err)
	}
	if err := c.Revoke(owner, lease); !errors.Is(err, kv.ErrLeaseNotFound) {
		t.Errorf("Revoke of a lease that has ended: %v", err)
	}

	conn, err := grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	raw := replkvv1.NewKVClient(conn)
	session, err := raw.OpenSession(owner, &replkvv1.OpenSessionRequest{})
	if err != nil {
		t.Fatal(err)
	}
	res, err := raw.Write(owner, &replkvv1.WriteRequest{Session: session.GetSession(), Seq: 1, Operations: []*replkvv1.WriteOperation{
		{Operation: &replkvv1.WriteOperation_Grant{Grant: &replkvv1.GrantRequest{Id: 8, TtlMs: 60_000}}},
		{Operation: &replkvv1.WriteOperation_Set{Set: &replkvv1.SetRequest{Key: []byte("a/k"), Lease: 8}}},
	}})
	for i, r := range res.GetResults() {
		if len(r.GetError()) > 0 {
			t.Errorf("operation %d of a batch that grants a lease and uses it: %v", i, r)
		}
	}
	if err != nil {
		t.Error(err)
	}
}

// TestRefusedGetInBatch checks that a refused Get does not make other Gets fail. Package client
// combines the Gets of many callers into one request.
func TestRefusedGetInBatch(t *testing.T) {
	db := replkvtest.Open(t)
	if _, err := db.Set(t.Context(), "mine/k", []byte("v")); err != nil {
		t.Fatal(err)
	}
	conn := dialInMemory(t, db, replkv.Authorize(func(_ context.Context, a replkv.Access) error {
		if a.Within(kv.Prefix("mine/")) {
			return nil
		}
		return errors.New("not yours")
	}))
	keys := []string{"a", "mine/k", "b", "c", "mine/none", "z"}
	req := &replkvv1.GetManyRequest{}
	for _, k := range keys {
		req.Keys = append(req.Keys, []byte(k))
	}
	res, err := replkvv1.NewKVClient(conn).GetMany(t.Context(), req)
	if err != nil || len(res.GetResults()) != len(keys) {
		t.Fatalf("%v, %v", res, err)
	}
	for i, r := range res.GetResults() {
		if mine := i == 1 || i == 4; mine != (len(r.GetError()) == 0) || (i == 1) != (string(r.GetItem().GetValue()) == "v") {
			t.Errorf("%s: %v", keys[i], r)
		}
	}
}

// TestSetReturnPrevNeedsReadAccess checks that a Set needs read access to return the old value.
func TestSetReturnPrevNeedsReadAccess(t *testing.T) {
	db := replkvtest.Open(t)
	conn := dialInMemory(t, db, replkv.Authorize(func(_ context.Context, a replkv.Access) error {
		if a.Kind == replkv.AccessWrite {
			return nil
		}
		return errors.New("write only")
	}))
	rpc := replkvv1.NewKVClient(conn)
	if _, err := rpc.Set(t.Context(), &replkvv1.SetRequest{Key: []byte("k")}); err != nil {
		t.Error(err)
	}
	if _, err := rpc.Set(t.Context(), &replkvv1.SetRequest{Key: []byte("k"), ReturnPrev: true}); status.Code(err) != codes.PermissionDenied {
		t.Errorf("Set with return_prev: %v", err)
	}
}

// TestAddNeedsReadAndWriteAccess checks all three ways in which a client can add.
func TestAddNeedsReadAndWriteAccess(t *testing.T) {
	db := replkvtest.Open(t)
	rpc := replkvv1.NewKVClient(dialInMemory(t, db, replkv.Authorize(func(_ context.Context, a replkv.Access) error {
		if a.Within(kv.Key("both")) || a.Within(kv.Key(a.Kind.String())) {
			return nil
		}
		return errors.New("not yours")
	})))
	session, err := rpc.OpenSession(t.Context(), &replkvv1.OpenSessionRequest{})
	if err != nil {
		t.Fatal(err)
	}
	for i, key := range []string{"read", "write", "both"} {
		req := &replkvv1.AddRequest{Key: []byte(key), Delta: 2}
		alone, aloneErr := rpc.Add(t.Context(), req)
		_, txnErr := rpc.Txn(t.Context(), &replkvv1.TxnRequest{Then: []*replkvv1.Operation{
			{Operation: &replkvv1.Operation_Add{Add: &replkvv1.AddOperation{Key: req.Key, Delta: 2}}}}})
		res, err := rpc.Write(t.Context(), &replkvv1.WriteRequest{Session: session.GetSession(), Seq: uint64(i + 1),
			Operations: []*replkvv1.WriteOperation{{Operation: &replkvv1.WriteOperation_Add{Add: req}}}})
		if err != nil {
			t.Fatal(err)
		}
		batched, inBatch := res.GetResults()[0], status.New(codes.OK, "").Proto()
		if err := proto.Unmarshal(batched.GetError(), inBatch); err != nil {
			t.Fatal(err)
		}
		want := codes.PermissionDenied
		if key == "both" {
			if want = codes.OK; alone.GetSum() != 2 || batched.GetSum() != 6 || batched.GetRevision() != 4 {
				t.Errorf("got %v and %v", alone, batched)
			}
		}
		if status.Code(aloneErr) != want || status.Code(txnErr) != want || codes.Code(inBatch.GetCode()) != want {
			t.Errorf("with access %q: Add: %v, Txn: %v, Write: %v; want %v", key, aloneErr, txnErr, inBatch, want)
		}
	}
}
