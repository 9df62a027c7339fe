package blob

import (
	"context"

	"github.com/replkv/replkv/kv"
)

// maxAttempts ends a replacement that others keep overtaking. Each failed attempt means that
// another writer has succeeded, so this many writers of one name can all succeed.
const maxAttempts = 1000

// Delete deletes a blob with all its chunks at one revision. A missing blob is no error, so Delete
// is safe to repeat. It returns kv.ErrConflict if a condition does not hold. It needs no encryption
// key, and works in a full store.
func (b Bucket) Delete(ctx context.Context, name string, conditions ...kv.WriteCondition) error {
	o := optionsOf(conditions)
	old, err := b.current(ctx, name, o)
	if err == nil {
		_, err = b.replace(ctx, old, o, nil, kv.DeleteOp(kv.Key(b.headKey(name))))
	}
	return err
}

func optionsOf[Option kv.SetOption](opts []Option) (o kv.SetOptions) {
	for _, opt := range opts {
		opt.ApplySet(&o)
	}
	return o
}

// check returns an error unless h meets the condition in o.
func (h head) check(o kv.SetOptions) error {
	if o.Conditional && h.revision != o.IfRevision {
		return notDone(kv.ErrConflict)
	}
	return nil
}

// current returns the head that a write with the options o would replace. If there is no blob, the
// head has only its name.
func (b Bucket) current(ctx context.Context, name string, o kv.SetOptions) (head, error) {
	h := head{name: name}
	if err := b.checkName(name); err != nil {
		return h, err
	}
	// GetMany has no options, so a wrapper of the store cannot make it stale.
	items, err := b.Store.GetMany(ctx, b.headKey(name))
	for _, item := range items {
		h, err = b.decode(item, err)
	}
	if err != nil {
		return h, notDone(err)
	}
	return h, h.check(o)
}

// replace runs ops, which set or delete the head old, and returns their results. The same
// transaction deletes the chunks of whichever head it replaces, so a crash cannot leak them.
// guard is that of an upload, or nil.
func (b Bucket) replace(ctx context.Context, old head, o kv.SetOptions, guard []kv.Compare, ops ...kv.Op) ([]kv.OpResult, error) {
	for range maxAttempts {
		swap := kv.Txn{
			If:   b.stillHolds(old, o),
			Then: ops,
		}
		// An import can put back an early head of a growing blob, which knows nothing of later chunks.
		if old.Chunked || old.Growing {
			swap.Then = append(ops, b.deleteChunks(old.ID))
		}
		res, err := b.guarded(ctx, guard, kv.TxnOp(swap))
		if err != nil {
			return nil, err
		}
		if swapped := res.Results[0].Txn; swapped.Succeeded {
			return swapped.Results, nil
		}
		if old, err = b.current(ctx, old.name, o); err != nil {
			return nil, err
		}
	}
	return nil, refuse(kv.ErrConflict, "other writers keep replacing the blob")
}

// stillHolds returns the comparisons under which a write may replace old. Without a condition, they
// only require the same chunks. With the revision, a busy appender would starve a slow caller.
func (b Bucket) stillHolds(old head, o kv.SetOptions) []kv.Compare {
	key := b.headKey(old.name)
	if o.Conditional || old.revision == 0 {
		return []kv.Compare{kv.RevisionIs(key, old.revision)}
	}
	// The values between these bounds are those that begin with the signature.
	lower := kv.ValueIs(key, old.signature())
	lower.Is = kv.Greater
	upper := kv.ValueIs(key, append(old.signature(), 0xff))
	upper.Is = kv.Less
	return []kv.Compare{lower, upper}
}
