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
	for item, err := range kv.Sub(b.keys(), uploads).Scan(ctx, kv.All(), kv.Reverse()) {
		headKey := string(item.Value)
		if strings.HasPrefix(headKey, heads) && previous != item.Key+aliveSuffix {
			// A copy of earlier keys can bring back the marker of an upload that has been committed.
			var items map[string]kv.Item
			items, err = b.keys().GetMany(ctx, headKey)
			if h, _ := decode(items[headKey], err); err == nil && h.ID != item.Key {
				err = b.discard(ctx, item.Key, kv.Absent(uploads+item.Key+aliveSuffix))
			}
		}
		if err != nil {
			return err
		}
		previous = item.Key
	}
	return nil
}

// discard deletes an upload if the conditions hold. It does nothing after the commit, which has
// deleted the marker.
func (b Bucket) discard(ctx context.Context, id string, conditions ...kv.Compare) error {
	_, err := b.keys().Txn(ctx, kv.Txn{
		If:   append(conditions, kv.Exists(uploads+id)),
		Then: []kv.Op{deleteMarker(id), deleteChunks(id)},
	})
	return err
}
