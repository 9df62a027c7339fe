package cluster_test

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"testing/iotest"
	"time"

	"github.com/replkv/replkv/blob"
	"github.com/replkv/replkv/kv"
)

func TestBlobsNeedOnlyTheirPrefix(t *testing.T) {
	withGuarded(t, func(t *testing.T, c *guarded) {
		ctx, data := t.Context(), bytes.Repeat([]byte("x"), 600_000)
		b := blob.Bucket{Store: c.as("files", time.Hour), Prefix: "files/"}
		succeeds := func(_ blob.Info, err error) { t.Helper(); c.must(err) }

		succeeds(b.Put(ctx, "log", bytes.NewReader(data), kv.TTL(time.Minute)))
		if _, err := b.Put(ctx, "log", io.MultiReader(bytes.NewReader(data), iotest.ErrReader(io.ErrClosedPipe))); !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("Put of a broken source returns %v", err)
		}
		succeeds(b.Create(ctx, "log", kv.TTL(time.Minute)))
		r, err := b.Open(ctx, "log")
		c.must(err)
		succeeds(b.Append(ctx, "log", data))
		succeeds(b.Finish(ctx, "log"))
		var got []byte
		for piece, err := range r.Follow() {
			c.must(err)
			got = append(got, piece...)
		}
		c.must(errors.Join(b.Sweep(ctx), b.Delete(ctx, "log")))
		if n, err := b.Store.Count(ctx, kv.Prefix(b.Prefix)); err != nil || n != 0 || !bytes.Equal(got, data) {
			t.Errorf("Follow has yielded %d bytes, and %d keys are left, %v", len(got), n, err)
		}

		b.Prefix = "files2/"
		if _, err := b.Put(ctx, "log", bytes.NewReader(data)); !errors.Is(err, kv.ErrPermissionDenied) {
			t.Errorf("Put outside of the credential's prefix returns %v", err)
		}
	})
}
