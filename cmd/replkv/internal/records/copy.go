package records

import (
	"context"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/replkv/replkv/internal/base/lockkey"
	"github.com/replkv/replkv/internal/cli"
	"github.com/replkv/replkv/internal/inventory"
	"github.com/replkv/replkv/internal/kvimpl"
	"github.com/replkv/replkv/internal/rpc/audit"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
)

// Copier loads the keys of a source: a restored store that no member runs, or an earlier revision
// of a cluster. Neither changes, so the Copier can read it twice.
type Copier struct {
	Loader
	Source   kv.KV
	Revision kv.Revision  // at which Source is read; 0 for a restored store
	State    *store.Store // has the leases of a restored store; nil for the history, which lacks their time
	Origin   string       // the cluster that a restored store is from; see Loader.Cluster

	Prefixes []string    // may overlap
	Delete   bool        // also delete the keys with these prefixes that Source lacks
	Began    kv.Revision // of DB; keys that were created later are not deleted
}

// Copy is like Load, and needs Progress. The deletions come last, so a copy that fails while it
// writes has deleted nothing.
func (c *Copier) Copy(ctx context.Context) error {
	slices.Sort(c.Prefixes)
	var outermost []string
	for i, prefix := range c.Prefixes {
		if i > 0 && strings.HasPrefix(prefix, outermost[len(outermost)-1]) {
			continue
		}
		outermost = append(outermost, prefix)
		if err := c.checkPrefix(ctx, prefix); err != nil {
			return err
		}
	}
	err := c.Load(ctx, func(yield func(Record, error) bool) {
		for _, prefix := range outermost {
			items := c.Source.Scan(audit.AsExport(ctx), kv.Prefix(prefix), kv.AtRevision(c.Revision))
			for item, err := range WithLeases(ctx, items, storedLeases{c.State}) {
				r := Record{Key: item.Key, Value: item.Value, revision: item.ModRevision, lease: item.Lease, origin: c.Origin, kind: item.Info.Kind, wholeTTL: item.Info.TTL}
				if item.Lease != 0 && c.State != nil {
					r.ttl = roundedTTL(item.Info.Remaining)
				}
				if !yield(r, err) {
					return
				}
			}
		}
	})
	for _, prefix := range outermost {
		if c.Delete && err == nil {
			err = c.prune(ctx, kv.Prefix(prefix))
		}
	}
	return err
}

// checkPrefix refuses to delete below a prefix that has no key in the source. The prefix may be
// mistyped, or the source may be the wrong one.
func (c *Copier) checkPrefix(ctx context.Context, prefix string) error {
	if !c.Delete {
		return nil
	}
	for _, err := range c.Source.Scan(ctx, kv.Prefix(prefix), kv.AtRevision(c.Revision), kv.Limit(1)) {
		return err
	}
	return cli.BadUsage(`the source has no key with the prefix %q, so --delete would empty it; if you mean that, leave the prefix out, and use "replkv del --prefix"`, prefix)
}

// prune deletes the keys in r that the source lacks. It reads both sides in order, so a key is known
// to be absent once the source has yielded a later key, or has ended without an error.
func (c *Copier) prune(ctx context.Context, r kv.Range) error {
	next, stop := iter.Pull2(c.Source.Scan(ctx, r, kv.AtRevision(c.Revision), kv.KeysOnly()))
	defer stop()
	kept, err, more := next()
	live := kvimpl.NewKeyWalk(ctx, c.DB, r)
	live.Began = c.Began
	parts := map[string][]string{} // what may be chunks and uploads, by the prefix of their bucket
	failed := live.Each(pageRecords, func(items []kv.Item) error {
		var surplus []string
		for _, item := range items {
			for more && err == nil && kept.Key < item.Key {
				kept, err, more = next()
			}
			if err != nil {
				return err
			}
			if kept.Key == item.Key {
				continue
			}
			spared, err := c.spares(ctx, item)
			if err != nil {
				return err
			}
			if spared {
				continue
			}
			if bucket, id := splitPart(item.Key); id != "" && c.DryRun == nil {
				parts[bucket] = append(parts[bucket], item.Key)
			} else {
				surplus = append(surplus, item.Key)
			}
		}
		return c.remove(ctx, surplus)
	})
	if failed != nil {
		return failed
	}
	return c.removeParts(ctx, parts)
}

// spares reports whether a key belongs to a lock or is a queue's pause. A pause may be what keeps the workers
// away from a queue that is half restored.
func (c *Copier) spares(ctx context.Context, item kv.Item) (bool, error) {
	_, kind := inventory.SplitQueueKey(item.Key)
	spared := kind == inventory.PausedKeys || lockkey.Is(item.Key, item.Lease)
	if !spared || !strings.Contains(item.Key, "n/") {
		return spared, nil
	}
	items, err := c.DB.GetMany(ctx, item.Key) // a blob's name can have any form
	return parseHead(items[item.Key].Value).start == "", err
}

// removeParts deletes those of the keys whose ID belongs to no blob and no upload of the bucket. A head can
// stay although the source has another one, for example because of IfAbsent. An upload may still be
// running. If it is not, package blob sweeps it with all its chunks.
func (c *Copier) removeParts(ctx context.Context, byBucket map[string][]string) error {
	var mu sync.Mutex // protects unused
	var unused []string
	_, err := concurrently(slices.Collect(maps.Keys(byBucket)), func(bucket string) error {
		inUse, err := idsInUse(ctx, c.DB, bucket)
		mu.Lock()
		defer mu.Unlock()
		for _, key := range byBucket[bucket] {
			if _, id := splitPart(key); !inUse[id] {
				unused = append(unused, key)
			}
		}
		return err
	})
	if err != nil {
		return err
	}
	return c.remove(ctx, unused)
}

// remove deletes keys. Like Load, it marks records, and leaves alone the keys of the indexes that
// those marks keep right.
func (c *Copier) remove(ctx context.Context, keys []string) error {
	if err := c.store.FindImported(ctx, keys); err != nil {
		return err
	}
	w := kv.NewBulkWriter(ctx, blobStore{c.store, &c.Loader})
	for _, key := range slices.DeleteFunc(keys, c.store.Superseded) {
		if c.DryRun != nil {
			c.counts.Deleted++
			c.DryRun("delete", key)
			continue
		}
		w.Delete(key) // Flush returns its error
	}
	err := w.Flush()
	c.counts.Deleted += w.Counts().Written
	c.Progress(c.counts)
	return err
}
