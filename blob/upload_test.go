package blob_test

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

func TestNextLargePutRemovesAnAbandonedUpload(t *testing.T) {
	inEachMode(t, func(f *fixture) {
		f.abandon("lost")
		f.wantErr(errOf(f.bucket.Stat(f.ctx, "lost")), kv.ErrNotFound)
		f.must(f.bucket.Sweep(f.ctx))
		f.wantLeft(4, 1) // its writer might still be alive
		time.Sleep(61 * time.Second)
		f.put("file", noise(1, chunkBytes))
		f.wantLeft(2, 0)
	})
}

func TestSweepSparesAWriterThatWaitsForItsSource(t *testing.T) {
	inEachMode(t, func(f *fixture) {
		data := noise(1, 2*chunkBytes)
		f.must(errOf(f.bucket.Put(f.ctx, "file", interrupted(data, func() {
			for range 10 {
				time.Sleep(25 * time.Second)
				f.must(f.bucket.Sweep(f.ctx))
			}
		}))))
		f.wantBlob("file", data)
	})
}

func TestSweptWriterCannotGoOn(t *testing.T) {
	embedded(t, func(f *fixture) {
		for _, size := range []int{chunkBytes + 1, 2 * chunkBytes} { // the next request is the commit, or a chunk
			cutOff := make(chan time.Time, 1) // holds the time until which the writer is cut off
			cutOff <- time.Time{}
			b := f.withTxn(func(ctx context.Context, t kv.Txn) (kv.TxnResult, error) {
				until := <-cutOff
				cutOff <- until
				if time.Now().Before(until) {
					return kv.TxnResult{}, errNoAnswer
				}
				return f.db.Txn(ctx, t)
			})
			_, err := b.Put(f.ctx, "file", interrupted(noise(1, size), func() {
				<-cutOff
				cutOff <- time.Now().Add(100 * time.Second)
				time.Sleep(70 * time.Second)
				f.must(f.bucket.Sweep(f.ctx))
				time.Sleep(time.Minute)
			}))
			f.wantRefusal(err, kv.ErrLeaseNotFound)
			f.wantLeft(0, 0)
		}
	})
}

func TestSweepSparesACommittedUploadWhoseMarkerIsBack(t *testing.T) {
	embedded(t, func(f *fixture) {
		data := noise(1, 2*chunkBytes)
		var marker []kv.Item
		f.must(errOf(f.bucket.Put(f.ctx, "file", interrupted(data, func() { marker = f.items("u/")[:1] }))))
		f.restore(marker)
		f.must(f.bucket.Sweep(f.ctx))
		f.wantBlob("file", data)
		f.must(f.bucket.Delete(f.ctx, "file"))
		f.must(f.bucket.Sweep(f.ctx))
		f.wantLeft(0, 0)
	})
}

func TestFullStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := replkvtest.NewCluster(t, 1, replkvtest.WithConfig(func(_ int, c *replkv.Config) { c.QuotaBytes = 4 << 20 }))
		f := newFixture(t, c.DB(0))
		f.put("file", noise(1, chunkBytes))
		f.create("log")
		f.abandon("lost")
		before := len(f.items(""))

		var parts []io.Reader // the store measures its size from time to time
		for range 40 {
			parts = append(parts, io.LimitReader(rand.NewChaCha8([32]byte{byte(len(parts))}), 1<<20), interlude(func() { time.Sleep(time.Second) }))
		}
		f.wantRefusal(errOf(f.bucket.Put(f.ctx, "file", io.MultiReader(parts...))), kv.ErrQuota)
		f.wantLeft(before, 1)
		f.wantBlob("file", noise(1, chunkBytes))
		f.wantRefusal(errOf(f.bucket.Put(f.ctx, "small", bytes.NewReader(nil))), kv.ErrQuota)
		f.wantRefusal(errOf(f.bucket.Append(f.ctx, "log", []byte("x"))), kv.ErrQuota)

		time.Sleep(61 * time.Second)
		f.must(f.bucket.Sweep(f.ctx))
		f.must(f.bucket.Delete(f.ctx, "file"))
		f.must(f.bucket.Delete(f.ctx, "log"))
		f.wantLeft(0, 0)
		if _, err := f.db.Set(f.ctx, "probe", nil); err == nil {
			f.Error("the store was not full during the deletions")
		}
	})
}
