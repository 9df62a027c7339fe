package blob

import (
	"bytes"
	"context"
	"io"
	"strings"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
)

// This file sends the chunks of a Put, and removes them if it does not commit.
//
// A blob that fits into one transaction needs nothing else. For a larger one, beginUpload stores the
// marker u/ID. Every later write requires the marker, and the commit and each cleanup delete it. So
// exactly one of those takes effect, and neither a late request nor a lost answer can add a chunk
// to a discarded upload, or take one from a committed blob.
//
// A lease cannot do the cleanup. A key leaves its lease only by being written again, so the chunks
// could not become permanent at one revision.

const (
	aliveTTL       = time.Minute     // outlasts an election, and two lost heartbeats
	discardTimeout = 3 * time.Second // a full disk delays large deletions, but the caller may be past its deadline
)

// upload stores the full chunks of source. It returns the steps that must commit together with the head.
func (r *replacement) upload(ctx context.Context, source io.Reader) ([]kv.Op, error) {
	var buf bytes.Buffer
	for {
		// io.ReadFull would return io.ErrUnexpectedEOF both for a short source and for a truncated one.
		n, err := buf.ReadFrom(io.LimitReader(source, chunkBytes))
		// A transaction cannot attach a chunk to a lease that it creates, so a TTL needs the marker, too.
		if err == nil && r.guard == nil && (n == chunkBytes || n > tailBytes && r.options.TTL != 0) {
			err = r.beginUpload(ctx)
		}
		if err != nil {
			return nil, err
		}
		ops, err := r.extend(&r.head, buf.Next(chunkBytes))
		if err != nil || r.guard == nil {
			return ops, err
		}
		if n < chunkBytes {
			return append(ops, deleteMarker(r.ID)), nil
		}
		if _, err := r.guarded(ctx, ops...); err != nil {
			return nil, err
		}
		// A restore can bring the marker back with only the first chunks, and ClearRange begins with those.
		r.guard = append(r.guard[:min(len(r.guard), 2)], kv.Exists(chunkKey(r.ID, r.Size)))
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
	renewal := kv.Txn{If: []kv.Compare{kv.Exists(marker)}, Then: []kv.Op{alive}}
	r.heartbeat.Go(func() {
		for wait.Pause(ctx, nil, aliveTTL/4) == nil {
			_, _ = r.keys().Txn(ctx, renewal) // the next chunk finds out whether a failure has mattered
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
		_ = r.discard(ctx, r.ID, heads+r.Name) // Sweep tries again
	}
}

// Sweep deletes the uploads whose writers have died, or have not reached the store for a minute. It
// never changes a blob, works in a full store, and is safe to call at any time.
//
// Each Put of 256 KiB or more calls Sweep first. Call it yourself only to get the space back
// sooner, or to learn why that fails.
func (b Bucket) Sweep(ctx context.Context) error {
	// In reverse, the key u/ID/alive comes directly before u/ID.
	var previous string
	for item, err := range kv.Sub(b.keys(), uploads).Scan(ctx, kv.All(), kv.Reverse()) {
		headKey := string(item.Value)
		if strings.HasPrefix(headKey, heads) && previous != item.Key+aliveSuffix {
			err = b.discard(ctx, item.Key, headKey, kv.Absent(uploads+item.Key+aliveSuffix))
		}
		if err != nil {
			return err
		}
		previous = item.Key
	}
	return nil
}

// discard deletes an upload if the conditions hold. It does nothing after the commit, which has
// deleted the marker. A copy of earlier keys can bring that marker back, so discard also spares the
// chunks that the head refers to.
func (b Bucket) discard(ctx context.Context, id, headKey string, conditions ...kv.Compare) error {
	committed := head{Chunked: true, Info: Info{ID: id}}
	_, err := b.keys().Txn(ctx, kv.Txn{
		If: append(conditions, kv.Exists(uploads+id)),
		Then: []kv.Op{kv.TxnOp(kv.Txn{
			If:   committed.sameChunks(headKey),
			Else: []kv.Op{deleteMarker(id), deleteChunks(id)},
		})},
	})
	return err
}
