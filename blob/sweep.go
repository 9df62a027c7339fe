package blob

import (
	"context"
	"strings"

	"github.com/replkv/replkv/kv"
)

// Sweep deletes the uploads whose writers have died, or have not reached the store for a minute. It
// never changes a blob, works in a full store, and is safe to call at any time.
//
// Each Put of 256 KiB or more calls Sweep first. Call it yourself only to get the space back
// sooner, or to learn why that fails.
func (b Bucket) Sweep(ctx context.Context) error {
	// In reverse, the key u/ID/alive comes directly before u/ID.
	var previous string
	for item, err := range kv.Sub(b.Store, b.uploadKey("")).Scan(ctx, kv.All(), kv.Reverse()) {
		name, isMarker := strings.CutPrefix(string(item.Value), "n/")
		if isMarker && previous != item.Key+aliveSuffix {
			err = b.sweep(ctx, item.Key, name)
		}
		if err != nil {
			return err
		}
		previous = item.Key
	}
	return nil
}

// sweep discards an upload that seems abandoned.
func (b Bucket) sweep(ctx context.Context, id, name string) error {
	// A copy of earlier keys can bring back the marker of an upload that has been committed.
	key := b.headKey(name)
	items, err := b.Store.GetMany(ctx, key)
	if h, _ := b.decode(items[key], err); err != nil || h.ID == id {
		return err
	}
	return b.discard(ctx, id, kv.Absent(b.uploadKey(id)+aliveSuffix))
}

// discard deletes an upload if the conditions hold. It does nothing after the commit, which has
// deleted the marker.
func (b Bucket) discard(ctx context.Context, id string, conditions ...kv.Compare) error {
	_, err := b.Store.Txn(ctx, kv.Txn{
		If:   append(conditions, kv.Exists(b.uploadKey(id))),
		Then: []kv.Op{b.deleteMarker(id), b.deleteChunks(id)},
	})
	return err
}

// deleteMarker deletes u/ID and u/ID/alive.
func (b Bucket) deleteMarker(id string) kv.Op { return kv.DeleteOp(kv.Prefix(b.uploadKey(id))) }
