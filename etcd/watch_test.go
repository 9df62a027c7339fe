package etcd_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/etcd"
	"github.com/replkv/replkv/replkvtest"
)

func put(t *testing.T, conn *grpc.ClientConn, key string, value []byte) int64 {
	t.Helper()
	return must[*pb.PutResponse](t)(pb.NewKVClient(conn).Put(t.Context(), &pb.PutRequest{Key: []byte(key), Value: value})).Header.Revision
}

// firstAnswer returns the response that follows the creation of a watch on all keys, once a key has
// been written.
func firstAnswer(t *testing.T, conn *grpc.ClientConn, from int64) *pb.WatchResponse {
	t.Helper()
	w := must[pb.Watch_WatchClient](t)(pb.NewWatchClient(conn).Watch(t.Context()))
	create := &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, StartRevision: from}
	if err := w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}); err != nil {
		t.Fatal(err)
	}
	must[*pb.WatchResponse](t)(w.Recv())
	put(t, conn, "later", nil)
	return must[*pb.WatchResponse](t)(w.Recv())
}

func readRevision(t *testing.T, conn *grpc.ClientConn) int64 {
	t.Helper()
	return must[*pb.RangeResponse](t)(pb.NewKVClient(conn).Range(t.Context(), &pb.RangeRequest{Key: []byte("k")})).Header.Revision
}

func TestWatchFromRevisionOfRead(t *testing.T) {
	t.Run("after compaction by age", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			conn := inMemory(t, replkvtest.NewCluster(t, 1, replkvtest.WithConfig(func(_ int, cfg *replkv.Config) { cfg.HistoryAge = time.Second })).DB(0))
			put(t, conn, "k", nil)
			rev := put(t, conn, "k", nil)
			time.Sleep(5 * time.Second)
			if got := readRevision(t, conn); got != rev {
				t.Errorf("the revision has gone from %d to %d", rev, got)
			}
			if r := firstAnswer(t, conn, rev); len(r.Events) != 1 || r.Events[0].Kv.ModRevision != rev {
				t.Errorf("from the newest revision: %v", r)
			}
			if r := firstAnswer(t, conn, rev-1); r.CompactRevision != rev {
				t.Errorf("from an older one: %v", r)
			}
		})
	})
	t.Run("after a large deletion", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := replkvtest.NewCluster(t, 3, replkvtest.WithConfig(func(_ int, cfg *replkv.Config) { cfg.HistoryAge = -1 }))
			conn := inMemory(t, c.DB((c.Leader()+1)%3))
			for i := range 3 {
				put(t, conn, fmt.Sprint("big/", i), make([]byte, 500_000))
			}
			kv := pb.NewKVClient(conn)
			deleted := must[*pb.DeleteRangeResponse](t)(kv.DeleteRange(t.Context(), &pb.DeleteRangeRequest{Key: []byte("big/"), RangeEnd: []byte("big0")})).Header.Revision
			must[*pb.CompactionResponse](t)(kv.Compact(t.Context(), &pb.CompactionRequest{Revision: deleted}))
			if r := firstAnswer(t, conn, readRevision(t, conn)); len(r.Events) != 1 || string(r.Events[0].Kv.Key) != "later" {
				t.Errorf("from the revision of a read: %v", r)
			}
			if r := firstAnswer(t, conn, deleted); !r.Canceled {
				t.Errorf("a watch has skipped the deletions: %v", r)
			}
		})
	})
	t.Run("after import", func(t *testing.T) {
		cfg := replkv.Config{Dir: t.TempDir(), HistoryAge: -1}
		must[replkv.BackupInfo](t)(etcd.Import(t.Context(), cfg, snapshotOf(t, 1, 0, changeOf("k", 1, 0))))
		db := must[*replkv.DB](t)(replkv.Open(cfg))
		defer db.Close()
		conn := inMemory(t, db)
		if r := firstAnswer(t, conn, readRevision(t, conn)); len(r.Events) != 1 || string(r.Events[0].Kv.Key) != "later" {
			t.Errorf(`watch from the revision of a read = %v, want one event, for the key "later"`, r)
		}
	})
}

func TestProgressFollowsEvents(t *testing.T) {
	db := replkvtest.Open(t)
	ctx, stop := context.WithCancel(within(t, time.Minute))
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	w := watchStream(t, ctx, serve(t, db, etcd.Options{}))
	for i := range 24 {
		w.Send(createWatch(int64(i+1), fmt.Sprint(i), 0))
		must[*pb.WatchResponse](t)(w.Recv())
	}
	// A watch that is behind gets no answer, so the writers must not outrun the stream.
	unread := make(chan struct{}, 32)
	for i := range 8 {
		writers.Go(func() {
			for {
				select {
				case unread <- struct{}{}:
					db.Set(ctx, fmt.Sprint(i), nil)
				case <-ctx.Done():
					return
				}
			}
		})
	}
	var newest, answered int64
	for answers := 0; answers < 200; {
		w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}})
		for range 8 {
			switch r := must[*pb.WatchResponse](t)(w.Recv()); {
			case len(r.Events) > 0 && r.Events[0].Kv.ModRevision <= answered:
				t.Fatalf("the event %d follows the progress %d", r.Events[0].Kv.ModRevision, answered)
			case len(r.Events) > 0:
				newest = max(newest, r.Events[0].Kv.ModRevision)
				for range r.Events {
					<-unread
				}
			case r.Header.Revision < newest:
				t.Fatalf("the progress %d follows the event %d", r.Header.Revision, newest)
			default:
				answers, answered = answers+1, r.Header.Revision
			}
		}
	}
}
