package blob

import (
	"context"
	"slices"

	"github.com/replkv/replkv/kv"
)

// Append adds data to the end of a blob from Create, at one revision. Concurrent calls take effect
// one after the other, so their bytes never interleave. The blob keeps its lease. Append does not
// retain data.
//
// It returns kv.ErrNotFound if the blob does not exist, and kv.ErrConflict if the blob is finished
// or a condition does not hold. It returns kv.ErrTooLarge if data does not fit into a transaction,
// which holds 1,000,000 bytes with the default limits, or if the blob would exceed 32,768 chunks.
//
// If the outcome is unknown, a plain retry may add data twice. A sole appender avoids that by
// passing kv.IfRevision with the Revision of its previous call: if the retry then returns
// kv.ErrConflict, Stat shows whether the first attempt has succeeded.
func (b Bucket) Append(ctx context.Context, name string, data []byte, conditions ...kv.WriteCondition) (Info, error) {
	return b.grow(ctx, name, data, true, conditions)
}

// Finish ends the appends to a blob, and with them the loops of Follow. It is safe to repeat. It
// returns kv.ErrNotFound if the blob does not exist, and kv.ErrConflict if a condition does not hold.
// Like Append, it needs the encryption key.
func (b Bucket) Finish(ctx context.Context, name string, conditions ...kv.WriteCondition) (Info, error) {
	return b.grow(ctx, name, nil, false, conditions)
}

// grow appends data, and finishes the blob unless growing is set. It uses Update, whose callers
// take turns on a busy key.
func (b Bucket) grow(ctx context.Context, name string, data []byte, growing bool, conditions []kv.WriteCondition) (Info, error) {
	if err := b.checkName(name); err != nil {
		return Info{}, err
	}
	var h head
	revision, err := b.keys().Update(ctx, func(tx *kv.Tx) (err error) {
		if h, err = decode(tx.Get(heads + name)); err != nil {
			return err
		}
		if growing && !h.Growing {
			return refuse(kv.ErrConflict, "the blob is finished")
		}
		if err := h.check(optionsOf(conditions)); err != nil {
			return err
		}
		tail, err := b.unseal(h.tail)
		if err != nil {
			return notDone(err)
		}
		h.Growing = growing
		h.Size -= int64(len(tail))
		start := h.Size
		chunks, err := b.extend(&h, slices.Concat(tail, data))
		if chunks != nil {
			// An import can put back an earlier head. The chunks that followed it would overlap the new ones.
			_, err = tx.DeleteRange(chunksIn(h.ID, start, h.Size))
		}
		for _, set := range append(chunks, kv.SetOp(heads+name, h.encode())) {
			if err == nil {
				key, _ := set.Range.Single()
				err = tx.Set(key, set.Value, kv.WithLease(h.Lease))
			}
		}
		return err
	})
	if err != nil {
		return Info{}, err
	}
	h.Revision = revision
	return h.Info, nil
}
