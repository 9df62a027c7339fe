package etcd_test

import (
	"bytes"
	"fmt"
	"net"
	"runtime"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/etcd"
	"github.com/replkv/replkv/internal/serve/netlimit"
	"github.com/replkv/replkv/replkvtest"
)

const (
	logItems     = 300
	logItemBytes = 100_000
)

// serveLog serves a range of 30 MB below "log/", with responses of at most 1 MiB.
func serveLog(t *testing.T) *clientv3.Client {
	db := replkvtest.Open(t)
	for i := range logItems {
		must[replkv.Revision](t)(db.Set(t.Context(), fmt.Sprintf("log/%03d", i), bytes.Repeat([]byte{byte(i)}, logItemBytes)))
	}
	l := netlimit.New(must[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0")), 0)
	l.MaxUnread = 1 << 20
	s := grpc.NewServer(replkv.ServerOptions()...)
	if err := etcd.Register(db, s, etcd.Options{}); err != nil {
		t.Fatal(err)
	}
	go s.Serve(l)
	t.Cleanup(s.Stop)
	return connect(t, l.Addr().String())
}

// readsLittle fails the test if call allocates as much as half of the log.
func readsLittle(t *testing.T, name string, call func()) {
	t.Helper()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	call()
	runtime.ReadMemStats(&after)
	if n := after.TotalAlloc - before.TotalAlloc; n > logItems*logItemBytes/2 {
		t.Errorf("%s has allocated %d bytes", name, n)
	}
}

func TestOneItemOfALargeRangeReadsOneValue(t *testing.T) {
	c := serveLog(t)
	for name, opts := range map[string][]clientv3.OpOption{
		"the last key":      clientv3.WithLastKey(),
		"the last revision": clientv3.WithLastRev(),
		"a filter":          {clientv3.WithPrefix(), clientv3.WithMinModRev(logItems + 1), clientv3.WithLimit(1)},
	} {
		get := clientv3.OpGet("log/", opts...)
		for _, ops := range [][]clientv3.Op{{get}, {clientv3.OpPut("a", ""), get}} {
			readsLittle(t, name, func() {
				res := must[*clientv3.TxnResponse](t)(c.Txn(t.Context()).Then(ops...).Commit())
				got := res.Responses[len(ops)-1].GetResponseRange()
				if got.Count != logItems || len(got.Kvs) != 1 || string(got.Kvs[0].Key) != "log/299" || len(got.Kvs[0].Value) != logItemBytes {
					t.Errorf("%s: got %.100v", name, got.String())
				}
			})
		}
	}
}

func TestLargeResponseIsRefusedEarly(t *testing.T) {
	c := serveLog(t)
	kv := pb.NewKVClient(c.ActiveConnection())
	get := func(end string) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("log/"), RangeEnd: []byte(end)}}}
	}
	remove := &pb.DeleteRangeRequest{Key: []byte("log/"), RangeEnd: []byte("log0"), PrevKv: true}
	for i, ops := range [][]*pb.RequestOp{
		{get("log0")},
		slices.Repeat([]*pb.RequestOp{get("log/005")}, 60),
		{{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: remove}}},
	} {
		readsLittle(t, fmt.Sprint("transaction ", i), func() {
			_, err := kv.Txn(t.Context(), &pb.TxnRequest{Success: ops})
			if status.Code(err) != codes.ResourceExhausted || strings.Contains(err.Error(), "was applied") != (i == 2) {
				t.Errorf("transaction %d: got %v", i, err)
			}
		})
	}
}
