package etcd_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/etcd"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/replkvtest"
)

// TestLargeReadsLikeEtcd compares transactions that read more than a log entry may return.
func TestLargeReadsLikeEtcd(t *testing.T) {
	sweep.Heavy(t)
	c, ctx := replkvtest.NewCluster(t, 2), within(t, 2*time.Minute)
	theirs := connect(t, startEtcd(t, t.TempDir()))
	ours := connect(t, serve(t, c.DB(1-c.Leader()), etcd.Options{}))
	for _, c := range []*clientv3.Client{theirs, ours} {
		must[*clientv3.PutResponse](t)(c.Put(ctx, "A1", strings.Repeat("1", 530_000)))
		must[*clientv3.PutResponse](t)(c.Put(ctx, "A2", strings.Repeat("2", 530_000)))
	}
	// Sorting by value reads the values, although the response contains only keys.
	large := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{
		Key: []byte("A"), RangeEnd: []byte("B"), SortTarget: pb.RangeRequest_VALUE, KeysOnly: true}}}
	g, applied := &generator{Rand: rand.New(rand.NewPCG(1, 0))}, 0
	for i := range 250 {
		r := g.txn(1)
		r.Success, r.Failure = append(r.Success, large), append(r.Failure, large)
		got, gotErr := call(ctx, ours.ActiveConnection(), "KV/Txn", r)
		if errors.Is(rpctypes.Error(gotErr), rpctypes.ErrDuplicateKey) {
			continue
		}
		want, wantErr := call(ctx, theirs.ActiveConnection(), "KV/Txn", r)
		if fmt.Sprint(wantErr) != fmt.Sprint(gotErr) || !proto.Equal(want, got) {
			t.Fatalf("request %d: %v\netcd:   %v %v\nreplkv: %v %v", i, r, want, wantErr, got, gotErr)
		}
		if revision(want) > g.rev {
			g.rev, applied = revision(want), applied+1
		}
	}
	if applied < 30 {
		t.Errorf("only %d transactions have written", applied)
	}
}

// logBuffer collects a store's log.
type logBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *logBuffer) contains(text string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Contains(l.b.String(), text)
}

func TestLimitsAreLogged(t *testing.T) {
	var log logBuffer
	db := replkvtest.NewCluster(t, 1, replkvtest.WithConfig(func(_ int, cfg *replkv.Config) {
		cfg.Logger, cfg.MaxTxnOps = slog.New(slog.NewTextHandler(&log, nil)), 1
	})).DB(0)
	c, ctx := connect(t, serve(t, db, etcd.Options{MaxRequestBytes: 100})), within(t, time.Minute)
	must[*clientv3.PutResponse](t)(c.Put(ctx, "k1", ""))
	must[*clientv3.PutResponse](t)(c.Put(ctx, "k2", ""))
	for limit, op := range map[string]clientv3.Op{
		"(--max-request-bytes) is 100 bytes": clientv3.OpPut("k", strings.Repeat("v", 100)),
		"exceeds 1 keys":                     clientv3.OpDelete("k", clientv3.WithPrefix()),
	} {
		if _, err := c.Do(ctx, op); !errors.Is(err, rpctypes.ErrRequestTooLarge) || !log.contains(limit) {
			t.Errorf("%v, and the log must contain %q", err, limit)
		}
	}
}

func TestWatchLimits(t *testing.T) {
	db := replkvtest.NewCluster(t, 1, replkvtest.WithConfig(func(_ int, cfg *replkv.Config) { cfg.MaxWatches = 3 })).DB(0)
	addr, ctx := serve(t, db, etcd.Options{MaxConnectionWatches: 2}), within(t, time.Minute)
	ask := func(s pb.Watch_WatchClient, r *pb.WatchRequest) (refusal string) {
		t.Helper()
		if err := s.Send(r); err != nil {
			t.Fatal(err)
		}
		return must[*pb.WatchResponse](t)(s.Recv()).CancelReason
	}
	create := func(s pb.Watch_WatchClient, id int64, want string) {
		t.Helper()
		if got := ask(s, createWatch(id, "k", 0)); (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Fatalf("watch %d: got %q, want %q", id, got, want)
		}
	}
	leaky := pb.NewWatchClient(connect(t, addr).ActiveConnection())
	ended, end := context.WithCancel(ctx)
	defer end()
	first, second := must[pb.Watch_WatchClient](t)(leaky.Watch(ended)), must[pb.Watch_WatchClient](t)(leaky.Watch(ctx))
	other := watchStream(t, ctx, addr)
	create(first, 1, "")
	create(second, 2, "")
	create(second, 3, "connection already has 2 watches")
	create(other, 4, "")
	create(other, 5, "already 3 watchers")

	ask(second, &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: 2}}})
	end()
	for id := int64(6); id < 8; { // the server notices the end of the stream a little later
		if ask(second, createWatch(id, "k", 0)) == "" {
			id++
		} else {
			time.Sleep(10 * time.Millisecond)
		}
	}
}
