package blob

import (
	"bytes"
	"context"
	"io"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
)

const (
	aliveTTL       = time.Minute
	discardTimeout = 3 * time.Second
)

// This file sends the chunks of a Put.
//
// A blob that fits into one transaction needs nothing else. For a larger one, beginUpload stores the
// marker u/ID. Every later write requires the marker, and the commit and each cleanup delete it. So
// exactly one of those takes effect, and neither a late request nor a lost answer can add a chunk
// to a discarded upload, or take one from a committed blob.
//
// A lease cannot do the cleanup. A key leaves its lease only by being written again, so the chunks
// could not become permanent at one revision.

// upload stores the full chunks of source. It returns the steps that must commit together with the head.
func (r *replacement) upload(ctx context.Context, source io.Reader) ([]kv.Op, error) {
	var buf bytes.Buffer
	for {
		buf.Reset()
		// io.ReadFull would return io.ErrUnexpectedEOF both for a short source and for a truncated one.
		n, err := buf.ReadFrom(io.LimitReader(source, chunkBytes))
		// A transaction cannot attach a chunk to a lease that it creates, so a TTL needs the marker, too.
		if err == nil && r.guard == nil && (n == chunkBytes || n > tailBytes && r.options.TTL != 0) {
			err = r.beginUpload(ctx)
		}
		if err != nil {
			return nil, err
		}
		ops, err := r.extend(&r.head, buf.Bytes())
		if err != nil || r.guard == nil {
			return ops, err
		}
		if n < chunkBytes {
			return append(ops, deleteMarker(r.ID)), nil
		}
		if _, err := r.guarded(ctx, ops...); err != nil {
			return nil, err
		}
	}
}

// beginUpload stores the marker, and starts the heartbeat that protects it from Sweep.
func (r *replacement) beginUpload(ctx context.Context) error {
	_ = r.Sweep(ctx) // an old upload that cannot be removed must not block new ones

	marker := uploads + r.ID
	r.guard = []kv.Compare{kv.Exists(marker)}
	alive := kv.SetOp(marker+aliveSuffix, nil)
	alive.TTL = aliveTTL
	ctx, r.stopHeartbeat = context.WithCancel(ctx)
	res, err := r.keys().Txn(ctx, kv.Txn{
		Then: append(r.setAndGet(marker, []byte(heads+r.Name)), alive),
		// This never runs. It makes the store refuse a key above its MaxKeyBytes now, and not after the upload.
		Else: []kv.Op{kv.SetOp(heads+r.Name, nil)},
	})
	if err != nil {
		return err
	}
	r.Lease = res.Results[1].Items[0].Lease
	r.options.TTL = 0 // the lease exists now
	r.heartbeat.Go(func() {
		for wait.Pause(ctx, nil, aliveTTL/4) == nil {
			_, _ = r.guarded(ctx, alive) // the next chunk finds out whether a failure has mattered
		}
	})
	return nil
}

// setAndGet returns two steps. The first sets a key with the blob's lease, and creates that
// lease if necessary. The second reads the key back.
func (r *replacement) setAndGet(key string, value []byte) []kv.Op {
	set := kv.SetOp(key, value)
	set.Lease = r.Lease
	set.TTL = r.options.TTL
	get := kv.GetOp(set.Range)
	get.KeysOnly = true
	return []kv.Op{set, get}
}

// endUpload stops the heartbeat, and discards the upload unless it is known to be committed.
func (r *replacement) endUpload(ctx context.Context) {
	if r.guard == nil {
		return
	}
	r.stopHeartbeat()
	r.heartbeat.Wait()
	if r.Revision == 0 {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), discardTimeout)
		defer cancel()
		_ = r.discard(ctx, r.ID) // Sweep tries again
	}
}
