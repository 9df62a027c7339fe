package etcd_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge"
	"github.com/replkv/replkv/replkvtest"
)

// A member that has not reached its cluster yet must not report that a key is absent.
func TestNewMemberWaitsForData(t *testing.T) {
	db := must[*replkv.DB](t)(replkv.Open(replkv.Config{Dir: t.TempDir(), ID: "new", Addr: "127.0.0.1:1", Join: []string{"127.0.0.1:2"}, InsecurePeers: true,
		RequestTimeout: 50 * time.Millisecond, Dial: func(context.Context, string) (net.Conn, error) { return nil, errors.New("unreachable") }}))
	defer db.Close()
	conn := inMemory(t, db)
	if r, err := pb.NewKVClient(conn).Range(t.Context(), &pb.RangeRequest{Key: []byte("k"), Serializable: true}); status.Code(err) != codes.Unavailable {
		t.Errorf("a read: %v, %v", r, err)
	}
	if _, err := download(t, conn); status.Code(err) != codes.Unavailable {
		t.Errorf("a snapshot: %v", err)
	}
}

func download(t *testing.T, conn *grpc.ClientConn) (file []byte, err error) {
	stream, err := pb.NewMaintenanceClient(conn).Snapshot(t.Context(), &pb.SnapshotRequest{})
	for err == nil {
		var r *pb.SnapshotResponse
		r, err = stream.Recv()
		file = append(file, r.GetBlob()...)
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return file, err
}

func TestSnapshotWithoutQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := replkvtest.NewCluster(t, 3)
		conn := inMemory(t, c.DB(0))
		put(t, conn, "k", []byte("only the survivor has this"))
		readRevision(t, conn)
		c.Crash(1)
		c.Crash(2)
		for range 2 { // before and after the member has noticed
			if file, err := download(t, conn); err != nil || !bytes.Contains(file, []byte("only the survivor has this")) {
				t.Errorf("%d bytes, %v", len(file), err)
			}
			time.Sleep(10 * time.Second)
		}
		c.Restart(1)
		c.Restart(2)
	})
}

// The state that a snapshot reads stays whole while its history is compacted and removed.
func TestFrozenStateOutlivesCompaction(t *testing.T) {
	db, ctx := replkvtest.Open(t), t.Context()
	for i := range 4 {
		must[replkv.Revision](t)(db.Set(ctx, fmt.Sprint(i), make([]byte, 600_000)))
	}
	state := must[bridge.Frozen](t)(bridge.Of(db).Freeze(ctx))
	defer state.Close()
	var keys string
	for item, err := range state.Items(ctx) {
		if err != nil || len(item.Value) != 600_000 {
			t.Fatalf("frozen item has %d bytes and error %v, want 600000 bytes and no error", len(item.Value), err)
		}
		if keys += item.Key; keys == "0" {
			deleted := must[replkv.DeleteResult](t)(db.DeleteRange(ctx, replkv.All()))
			if err := db.Compact(ctx, deleted.Revision); err != nil {
				t.Fatal(err)
			}
			must[replkv.Revision](t)(db.Set(ctx, "4", nil))
		}
	}
	if keys != "0123" {
		t.Errorf("the keys are %q", keys)
	}
}
