package records

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"strings"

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
	chunks := map[string][]string{} // by the prefix of their bucket
	failed := live.Each(pageRecords, func(items []kv.Item) error {
		var surplus []string
		for _, item := range items {
			for more && err == nil && kept.Key < item.Key {
				kept, err, more = next()
			}
			if err != nil {
				return err
			}
			// A pause may be what keeps the workers away from a queue that is half restored.
			if _, kind := inventory.SplitQueueKey(item.Key); kept.Key == item.Key || kind == inventory.PausedKeys || lockkey.Is(item.Key, item.Lease) {
				continue
			}
			// An upload may still be running. If it is not, package blob sweeps it with all its chunks.
			if at := uploadKey.FindStringIndex(item.Key); at != nil && chunks[item.Key[:at[0]]] != nil {
				continue
			}
			if at := chunkKey.FindStringIndex(item.Key); at != nil && c.DryRun == nil {
				bucket := item.Key[:at[0]]
				chunks[bucket] = append(chunks[bucket], item.Key)
			} else {
				surplus = append(surplus, item.Key)
			}
		}
		return c.remove(ctx, surplus)
	})
	for bucket, keys := range chunks {
		if failed == nil {
			failed = c.removeChunks(ctx, bucket, keys)
		}
	}
	return failed
}

// removeChunks deletes those of a bucket's chunks that no head and no upload refers to. A head can stay although
// the source has another one, for example because of IfAbsent, or because a program has just written it.
func (c *Copier) removeChunks(ctx context.Context, bucket string, keys []string) error {
	inUse := map[string]bool{}
	name := len(bucket + "c/") // where a key continues after its folder
	// One scan reads the heads in n/ and the uploads in u/, so it cannot miss an upload that commits.
	for item, err := range c.DB.Scan(ctx, kv.Between(bucket+"n/", bucket+"v")) {
		if err != nil {
			return err
		}
		inUse[cmp.Or(parseHead(item.Value).ID, item.Key[name:])] = true
	}
	return c.remove(ctx, slices.DeleteFunc(keys, func(key string) bool { return inUse[key[name:name+idLength]] }))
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
