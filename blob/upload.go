package blob

import (
	"bytes"
	"context"
	"io"
	"sync"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
)

const (
	aliveTTL       = time.Minute
	discardTimeout = 3 * time.Second
)

// upload is a Put in progress.
//
// A blob that fits into one transaction needs nothing else. For a larger one, begin stores the
// marker u/ID. Every later write requires the marker, and the commit and each cleanup delete it. So
// exactly one of those takes effect, and neither a late request nor a lost answer can add a chunk
// to a discarded upload, or take one from a committed blob.
//
// A lease cannot do the cleanup. A key leaves its lease only by being written again, so the chunks
// could not become permanent at one revision.
type upload struct {
	Bucket
	head                // describes the bytes that have been read so far
	ttl   time.Duration // of the lease that is still to be created, or 0
	guard []kv.Compare  // holds while the marker exists; nil before begin

	heartbeat     sync.WaitGroup
	stopHeartbeat context.CancelFunc
}

// send stores the full chunks of source. It returns the steps that must commit together with the head.
func (u *upload) send(ctx context.Context, source io.Reader) ([]kv.Op, error) {
	var buf bytes.Buffer
	for {
		buf.Reset()
		// io.ReadFull would return io.ErrUnexpectedEOF both for a short source and for a truncated one.
		n, err := buf.ReadFrom(io.LimitReader(source, chunkBytes))
		// A transaction cannot attach a chunk to a lease that it creates, so a TTL needs the marker, too.
		if err == nil && u.guard == nil && (n == chunkBytes || n > tailBytes && u.ttl != 0) {
			err = u.begin(ctx)
		}
		if err != nil {
			return nil, err
		}
		ops, err := u.extend(&u.head, buf.Bytes())
		if err != nil || u.guard == nil {
			return ops, err
		}
		if n < chunkBytes {
			return append(ops, u.deleteMarker(u.ID)), nil
		}
		if _, err := u.guarded(ctx, u.guard, ops...); err != nil {
			return nil, err
		}
	}
}

// begin stores the marker, and starts the heartbeat that protects it from Sweep.
func (u *upload) begin(ctx context.Context) error {
	_ = u.Sweep(ctx) // an old upload that cannot be removed must not block new ones

	marker := u.uploadKey(u.ID)
	u.guard = []kv.Compare{kv.Exists(marker)}
	alive := kv.SetOp(marker+aliveSuffix, nil)
	alive.TTL = aliveTTL
	ctx, u.stopHeartbeat = context.WithCancel(ctx)
	res, err := u.Store.Txn(ctx, kv.Txn{
		Then: append(u.setWithLease(marker, []byte("n/"+u.name)), alive),
		// This never runs. It makes the store refuse a key above its MaxKeyBytes now, and not after the upload.
		Else: []kv.Op{kv.SetOp(u.headKey(u.name), nil)},
	})
	if err != nil {
		return err
	}
	u.lease = res.Results[1].Items[0].Lease
	u.ttl = 0
	u.heartbeat.Go(func() {
		for wait.Pause(ctx, nil, aliveTTL/4) == nil {
			_, _ = u.guarded(ctx, u.guard, alive) // the next chunk finds out whether a failure has mattered
		}
	})
	return nil
}

// setWithLease returns two steps. The first sets a key with the blob's lease, and creates that
// lease if necessary. The second reads the key back.
func (u *upload) setWithLease(key string, value []byte) []kv.Op {
	set := kv.SetOp(key, value)
	set.Lease = u.lease
	set.TTL = u.ttl
	get := kv.GetOp(set.Range)
	get.KeysOnly = true
	return []kv.Op{set, get}
}

// end stops the heartbeat, and discards the upload unless it is known to be committed.
func (u *upload) end(ctx context.Context) {
	if u.guard == nil {
		return
	}
	u.stopHeartbeat()
	u.heartbeat.Wait()
	if u.revision == 0 {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), discardTimeout)
		defer cancel()
		_ = u.discard(ctx, u.ID) // Sweep tries again
	}
}

// guarded runs ops in one transaction, unless the marker that guard requires is gone.
func (b Bucket) guarded(ctx context.Context, guard []kv.Compare, ops ...kv.Op) (kv.TxnResult, error) {
	res, err := b.Store.Txn(ctx, kv.Txn{If: guard, Then: ops})
	if err == nil && !res.Succeeded {
		err = refuse(kv.ErrLeaseNotFound, "the upload has outlasted its TTL, or could not reach the store for a minute")
	}
	return res, err
}
