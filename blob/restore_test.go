package blob_test

import (
	"context"
	"io"
	"testing"

	"github.com/replkv/replkv/blob"
	"github.com/replkv/replkv/kv"
)

// These tests put earlier keys back, as an import or a restore does, while a call is running.

func TestPutNoticesThatItsChunksAreGone(t *testing.T) {
	for name, lost := range map[string]int{"the first": 0, "the latest": 2} {
		t.Run(name, func(t *testing.T) {
			inEachMode(t, func(f *fixture) {
				f.put("a", []byte("old"))
				source := interrupted(noise(1, 4*chunkBytes), func() { f.must(errOf(f.db.Delete(f.ctx, f.items("c/")[lost].Key))) })
				f.wantRefusal(errOf(f.bucket.Put(f.ctx, "a", source)), kv.ErrLeaseNotFound)
				f.wantBlob("a", []byte("old"))
				f.wantLeft(1, 0)
			})
		})
	}
}

func TestSweepSparesAHeadThatHasJustBeenImported(t *testing.T) {
	embedded(t, func(f *fixture) {
		data := noise(1, 2*chunkBytes)
		var marker kv.Item
		value(f.bucket.Put(f.ctx, "a", interrupted(data, func() { marker = f.items("u/")[0] })))(f)
		heads := f.items("n/")
		f.must(errOf(f.db.Delete(f.ctx, heads[0].Key)))
		f.restore([]kv.Item{marker})
		f.must(f.withTxn(func(ctx context.Context, discard kv.Txn) (kv.TxnResult, error) {
			f.restore(heads)
			return f.db.Txn(ctx, discard)
		}).Sweep(f.ctx))
		f.wantBlob("a", data)
	})
}

func TestFollowRefusesAnotherContinuation(t *testing.T) {
	inEachMode(t, func(f *fixture) {
		// The first size is what the reader has, which may end in the tail or with a chunk.
		for _, sizes := range [][]int{{5, 10}, {5, chunkBytes}, {5000, 9000}, {5000, 5000, 5000}} {
			f.create("log")
			early := f.items("n/")
			f.append("log", noise(2, sizes[0]))
			r := f.open("log")
			value(io.ReadAll(r))(f)
			f.restore(early)
			for _, size := range sizes[1:] {
				f.append("log", noise(1, size))
			}
			value(f.bucket.Finish(f.ctx, "log"))(f)
			var last error
			for piece, err := range r.Follow() {
				if last = err; len(piece) > 0 {
					f.Errorf("Follow yields %d bytes of the other continuation", len(piece))
				}
			}
			f.wantErr(last, blob.ErrReplaced)
		}
	})
}
