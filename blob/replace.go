package blob

import (
	"cmp"
	"context"
	"sync"

	"github.com/replkv/replkv/kv"
)

// maxAttempts ends a replacement that others keep overtaking. Each failed attempt means that
// another writer has succeeded, so this many writers of one name can all succeed.
const maxAttempts = 1000

// Delete deletes a blob with all its chunks at one revision. A missing blob is no error, so Delete
// is safe to repeat. It returns kv.ErrConflict if a condition does not hold. It needs no encryption
// key, and works in a full store.
func (b Bucket) Delete(ctx context.Context, name string, conditions ...kv.WriteCondition) error {
	r, err := b.replace(ctx, name, optionsOf(conditions))
	if err == nil {
		_, err = r.commit(ctx, kv.DeleteOp(kv.Key(heads+name)))
	}
	return err
}

func optionsOf[Option kv.SetOption](opts []Option) (o kv.SetOptions) {
	for _, opt := range opts {
		opt.ApplySet(&o)
	}
	return o
}

// replacement is a write that ends a blob's current version: a Put, a Create or a Delete.
type replacement struct {
	Bucket
	head         // the new one. A Delete has only its Name
	old     head // zero if there is no blob
	options kv.SetOptions

	// These are set only for an upload; see upload.go.
	guard         []kv.Compare // holds while the upload's marker, its first chunk and its latest one exist
	heartbeat     sync.WaitGroup
	stopHeartbeat context.CancelFunc
}

// replace begins a replacement. It writes nothing yet.
func (b Bucket) replace(ctx context.Context, name string, o kv.SetOptions) (*replacement, error) {
	if err := cmp.Or(b.checkName(name), o.Validate()); err != nil {
		return nil, notDone(err)
	}
	if o.KeepLease || o.Prev != nil {
		return nil, refuse(kv.ErrInvalidArgument, "a blob supports neither KeepLease nor ReturnPrevTo")
	}
	r := &replacement{Bucket: b, options: o}
	r.Name = name
	return r, r.readOld(ctx)
}

// readOld reads the head that is to be replaced, and checks the condition.
func (r *replacement) readOld(ctx context.Context) error {
	// GetMany has no options, so a wrapper of the store cannot make it stale.
	items, err := r.keys().GetMany(ctx, heads+r.Name)
	r.old = head{}
	for _, item := range items {
		r.old, err = decode(item, err)
	}
	if err != nil {
		return notDone(err)
	}
	return r.old.check(r.options)
}

// commit runs ops, which set or delete the head, and returns their results. The same transaction
// deletes the chunks of whichever head it replaces, so a crash cannot leak them.
func (r *replacement) commit(ctx context.Context, ops ...kv.Op) ([]kv.OpResult, error) {
	for range maxAttempts {
		swap := kv.Txn{If: r.old.sameChunks(heads + r.Name), Then: ops}
		if r.options.Conditional {
			swap.If = []kv.Compare{kv.RevisionIs(heads+r.Name, r.old.Revision)}
		}
		// An import can put back an early head of a growing blob, which knows nothing of later chunks.
		if r.old.Chunked || r.old.Growing {
			swap.Then = append(ops, deleteChunks(r.old.ID))
		}
		res, err := r.guarded(ctx, kv.TxnOp(swap))
		if err != nil {
			return nil, err
		}
		if swapped := res.Results[0].Txn; swapped.Succeeded {
			return swapped.Results, nil
		}
		if err := r.readOld(ctx); err != nil {
			return nil, err
		}
	}
	return nil, refuse(kv.ErrConflict, "other writers keep replacing the blob")
}

// guarded runs ops in one transaction, unless a part of the upload is gone.
func (r *replacement) guarded(ctx context.Context, ops ...kv.Op) (kv.TxnResult, error) {
	res, err := r.keys().Txn(ctx, kv.Txn{If: r.guard, Then: ops})
	if err == nil && !res.Succeeded {
		err = refuse(kv.ErrLeaseNotFound, "the upload has outlasted its TTL, could not reach the store for a minute, or was deleted")
	}
	return res, err
}
