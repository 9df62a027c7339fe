package etcd_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/etcd"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/replkvtest"
)

func pagedKey(i int) string { return fmt.Sprintf("k/%06d", i) }

// withKeys returns a store with n keys, and a connection to it.
func withKeys(t *testing.T, n int) (*replkv.DB, *grpc.ClientConn) {
	db := replkvtest.Open(t)
	for from := 0; from < n; from += 100 {
		var txn replkv.Txn
		for i := range 100 {
			txn.Then = append(txn.Then, replkv.SetOp(pagedKey(from+i), nil))
		}
		must[replkv.TxnResult](t)(db.Txn(t.Context(), txn))
	}
	return db, connect(t, serve(t, db, etcd.Options{})).ActiveConnection()
}

// pageReaders are the ways to ask for a page.
var pageReaders = map[string]func(context.Context, *grpc.ClientConn, *pb.RangeRequest) (*pb.RangeResponse, error){
	"Range": func(ctx context.Context, c *grpc.ClientConn, r *pb.RangeRequest) (*pb.RangeResponse, error) {
		return pb.NewKVClient(c).Range(ctx, r)
	},
	"RangeStream": func(ctx context.Context, c *grpc.ClientConn, r *pb.RangeRequest) (*pb.RangeResponse, error) {
		all := &pb.RangeResponse{}
		return all, readStream(ctx, c, r, all)
	},
}

// TestCostOfPaging counts allocations, because the server makes one for each key that it looks at.
// Counting the rest for each of these pages would take 100 for each key.
func TestCostOfPaging(t *testing.T) {
	sweep.Alone(t, "counts the allocations of the whole process")
	const keys, limit, most = 20_000, 100, 40
	db, conn := withKeys(t, keys)
	ctx := within(t, time.Minute)
	for name, read := range pageReaders {
		for _, pinned := range []bool{true, false} {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			r := &pb.RangeRequest{Key: []byte("k/"), RangeEnd: []byte("k0"), Limit: limit}
			for left := int64(keys); left > 0; left -= limit {
				page := must[*pb.RangeResponse](t)(read(ctx, conn, r))
				if page.Count != left || len(page.Kvs) != limit {
					t.Fatalf("%s: got %d of %d keys, want %d of %d", name, len(page.Kvs), page.Count, limit, left)
				}
				if r.Key = append(page.Kvs[limit-1].Key, 0); pinned && r.Revision == 0 {
					r.Revision = page.Header.Revision
				}
				must[replkv.Revision](t)(db.Set(ctx, pagedKey(keys-1), nil))
			}
			runtime.ReadMemStats(&after)
			if each := (after.Mallocs - before.Mallocs) / keys; each > most {
				t.Errorf("%s, at one revision: %v: %d allocations for each key, want at most %d", name, pinned, each, most)
			}
		}
	}
}

// TestCountsOfPages compares each page's count with a plain count, while keys come and go, the
// history is compacted, and clients page through overlapping ranges at old and new revisions.
func TestCountsOfPages(t *testing.T) {
	const keys = 1500
	db, conn := withKeys(t, keys)
	ctx, rng := within(t, time.Minute), rand.New(rand.NewPCG(1, 2))
	oldest := must[replkv.Revision](t)(db.Revision(ctx))
	var pagers []*pb.RangeRequest
	for _, end := range []string{"\x00", "\x00", "k0", "k0", pagedKey(keys - 300)} {
		pagers = append(pagers, &pb.RangeRequest{Key: []byte("k/"), RangeEnd: []byte(end)})
	}
	for step := range 600 {
		at := rng.IntN(keys)
		switch key := pagedKey(at); rng.IntN(5) {
		case 0:
			must[replkv.Revision](t)(db.Set(ctx, key, nil))
		case 1:
			must[replkv.Revision](t)(db.Set(ctx, fmt.Sprint(key, "/", step), nil))
		case 2:
			must[replkv.DeleteResult](t)(db.DeleteRange(ctx, replkv.Between(key, pagedKey(at+1+rng.IntN(3)))))
		}
		newest := must[replkv.Revision](t)(db.Revision(ctx))
		if step%100 == 99 {
			if oldest = newest; db.Compact(ctx, oldest-1) != nil {
				t.Fatal("could not compact")
			}
		}
		r := pagers[rng.IntN(len(pagers))]
		r.Limit, r.Revision = 1+rng.Int64N(30), int64(max(oldest, newest-replkv.Revision(rng.IntN(2)*rng.IntN(20))))
		page := must[*pb.RangeResponse](t)(pageReaders[[]string{"Range", "RangeStream"}[rng.IntN(2)]](ctx, conn, r))
		plain := &pb.RangeRequest{Key: r.Key, RangeEnd: r.RangeEnd, Revision: r.Revision, CountOnly: true}
		if want := must[*pb.RangeResponse](t)(pageReaders["Range"](ctx, conn, plain)).Count; page.Count != want {
			t.Fatalf("step %d: %v: the count is %d, want %d", step, r, page.Count, want)
		}
		switch {
		case !page.More:
			r.Key = []byte("k/")
		case rng.IntN(8) > 0: // otherwise the same page again
			r.Key = append(page.Kvs[len(page.Kvs)-1].Key, make([]byte, rng.IntN(2))...)
		}
	}
}
