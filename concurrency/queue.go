package concurrency

import (
	"context"
	"slices"

	"github.com/replkv/replkv/internal/base/lockkey"
	"github.com/replkv/replkv/kv"
)

// queue contains one key for each session that wants to hold a name, ordered by CreateRevision. The
// first session holds the name, and the others are waiting for it.
type queue struct {
	prefix string
}

func queueOf(name string) queue { return queue{prefix: name + "/"} }

// key returns the key that represents a lease's place in the queue.
func (q queue) key(id kv.LeaseID) string { return q.prefix + lockkey.Name(id) }

func (q queue) keys() kv.Range { return kv.Prefix(q.prefix) }

// has reports whether an existing item is a place in the queue. Other keys may have the same
// prefix.
func (q queue) has(it *kv.Item) bool { return it.Lease != 0 && it.Key == q.key(it.Lease) }

// getKey returns a step that reads a key without its value.
func getKey(key string) kv.Op {
	get := kv.GetOp(kv.Key(key))
	get.KeysOnly = true
	return get
}

// shows reports whether a place still exists, given what getKey has found for its key.
func (q queue) shows(found []kv.Item, s spot) bool {
	return len(found) == 1 && found[0].CreateRevision == s.created && q.has(&found[0])
}

func spotOf(it *kv.Item) spot { return spot{it.CreateRevision, it.Key} }

// first returns the first item without its value, or the zero Item if the queue is empty.
func (q queue) first(tx *kv.ReadTx) (first kv.Item, err error) {
	for it, err := range tx.Scan(q.keys(), kv.KeysOnly()) {
		if err != nil {
			return first, err
		}
		if q.has(&it) && (first.Key == "" || spotOf(&it).compare(spotOf(&first)) < 0) {
			first = it
		}
	}
	return first, nil
}

// scan returns all places in their order, and the revision at which it has read them.
func (q queue) scan(ctx context.Context, store kv.KV) (spots []spot, rev kv.Revision, err error) {
	err = viewCurrent(ctx, store, func(tx *kv.ReadTx) error {
		spots = nil
		for it, err := range tx.Scan(q.keys(), kv.KeysOnly()) {
			if err != nil {
				return err
			}
			if q.has(&it) {
				spots = append(spots, spotOf(&it))
			}
		}
		rev = tx.Revision() // before the scan, this would cost a client a request
		return nil
	})
	slices.SortFunc(spots, spot.compare)
	return spots, rev, err
}

// spotAhead returns the key of the place right before me, or "" if me is the first. It returns errDeleted if me is missing.
func spotAhead(spots []spot, me spot) (string, error) {
	switch i, there := slices.BinarySearchFunc(spots, me, spot.compare); {
	case !there:
		return "", errDeleted
	case i > 0:
		return spots[i-1].key, nil
	}
	return "", nil
}

// leader returns the first item, or ErrNotFound.
func (q queue) leader(ctx context.Context, store kv.KV) (leader kv.Item, err error) {
	err = store.View(ctx, func(tx *kv.ReadTx) error {
		first, err := q.first(tx)
		if err == nil && first.Key == "" {
			err = kv.ErrNotFound
		}
		if err == nil {
			leader, err = tx.Get(first.Key)
		}
		return err
	})
	return leader, err
}

// viewCurrent is a View that is linearizable even if a wrapper of the store adds Local or
// MaxStaleness to its reads. It uses an Update that writes nothing, which takes no options, and
// needs no more requests than a View. If the store refuses Updates, its View has to do.
func viewCurrent(ctx context.Context, store kv.KV, read func(*kv.ReadTx) error) error {
	_, err := store.Update(ctx, func(tx *kv.Tx) error { return read(&tx.ReadTx) })
	if err == nil || ctx.Err() != nil || passes(failed("", kv.OutcomeNotDone, err)) {
		return err
	}
	return store.View(ctx, read)
}
