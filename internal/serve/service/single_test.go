package service

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"google.golang.org/grpc"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/kvimpl"
	"github.com/replkv/replkv/internal/member/session"
	"github.com/replkv/replkv/internal/testkit/kvtest"
	"github.com/replkv/replkv/kv"
)

// TestSingleWritesAsk pins what Authorize sees of the RPCs with one write. Applications decide by
// these names, so the keyless "Write" of a batch must not be among them.
func TestSingleWritesAsk(t *testing.T) {
	var asked []string
	b, err := prepare(grpc.NewServer(), kvtest.NewFake(), Options{
		Trusts: func(context.Context) bool { return false },
		Authorize: func(_ context.Context, a kv.Access) error {
			asked = append(asked, fmt.Sprint(a.Op, " ", a.Kind, " ", len(a.Ranges)))
			return nil
		}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	want := func(accesses ...string) func(any, error) {
		return func(_ any, err error) {
			t.Helper()
			if err != nil || !slices.Equal(asked, accesses) {
				t.Errorf("asked for %q, want %q: %v", asked, accesses, err)
			}
			asked = nil
		}
	}
	ctx := t.Context()
	keys := &kvServer{b: b}
	leases := &leaseServer{b: b}
	text := &textServer{b: b}
	const lease = kvimpl.DrawnBit
	k, all := []byte("k"), &replkvv1.Range{Open: true}
	want("Grant write 0")(leases.Grant(ctx, &replkvv1.GrantRequest{TtlMs: 60_000}))
	want("Grant write 0")(leases.Grant(ctx, &replkvv1.GrantRequest{Id: lease, TtlMs: 60_000}))
	want("Set write 1", "Set read 1", "Set write 0")(keys.Set(ctx, &replkvv1.SetRequest{Key: k, Lease: lease, ReturnPrev: true}))
	want("Revoke write 1")(leases.Revoke(ctx, &replkvv1.RevokeRequest{Id: lease}))
	want("Add write 1", "Add read 1")(keys.Add(ctx, &replkvv1.AddRequest{Key: k}))
	want("Delete write 1")(keys.Delete(ctx, &replkvv1.DeleteRequest{Key: k}))
	want("DeleteRange write 1", "DeleteRange read 1")(keys.DeleteRange(ctx, &replkvv1.DeleteRangeRequest{Range: all, ReturnPrev: true}))
	want("Txn read 0")(keys.Txn(ctx, &replkvv1.TxnRequest{}))
	want("Txn write 1")(keys.Txn(ctx, &replkvv1.TxnRequest{Then: []*replkvv1.Operation{{Operation: &replkvv1.Operation_Put{Put: &replkvv1.PutOperation{Key: k}}}}}))
	want("Set write 1")(text.Set(ctx, &replkvv1.TextSetRequest{Key: "k"}))
	want("Delete write 1")(text.Delete(ctx, &replkvv1.TextDeleteRequest{Key: "k"}))
}

func TestPanicOfAuthorizeReachesTheHandler(t *testing.T) {
	b, err := prepare(grpc.NewServer(), kvtest.NewFake(), Options{Authorize: func(context.Context, kv.Access) error { panic("a bug") }}, nil)
	if err != nil {
		t.Fatal(err)
	}
	revoke := func(id kv.LeaseID) session.RemoteWrite { return session.RemoteWrite{Kind: command.Revoke, Lease: id} }
	for _, batch := range []*session.RemoteBatch{{Writes: []session.RemoteWrite{revoke(7)}}, {Seq: 1, Writes: []session.RemoteWrite{revoke(7), revoke(8)}}} {
		func() {
			defer func() {
				if got := recover(); got != "a bug" {
					t.Errorf("with %d writes, the handler has recovered %v", len(batch.Writes), got)
				}
			}()
			b.Write(t.Context(), batch)
		}()
	}
}
