package blob

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv/kv"
)

const (
	aliveTTL = time.Minute
	attempts = 100 // to replace a blob that others keep replacing
)

var errSwept = fmt.Errorf("%w: the upload has outlasted its TTL, or was cut off for a minute", kv.ErrLeaseNotFound)

// Put stores what it reads from r, and then replaces the blob at one revision. It accepts IfAbsent,
// IfRevision, WithLease and TTL. The TTL runs from the first write.
func (b Bucket) Put(ctx context.Context, name string, r io.Reader, opts ...kv.SetOption) (Info, error) {
	return b.put(ctx, Info{Name: name}, r, opts)
}

// Create is like Put, and stores an empty blob that accepts Append until Finish.
func (b Bucket) Create(ctx context.Context, name string, opts ...kv.SetOption) (Info, error) {
	return b.put(ctx, Info{Name: name, Growing: true}, strings.NewReader(""), opts)
}

func (b Bucket) put(ctx context.Context, info Info, r io.Reader, opts []kv.SetOption) (_ Info, err error) {
	var o kv.SetOptions
	for _, opt := range opts {
		opt.ApplySet(&o)
	}
	if err = o.Validate(); o.KeepLease || o.Prev != nil {
		err = fmt.Errorf("%w: a blob supports neither KeepLease nor ReturnPrevTo", kv.ErrInvalidArgument)
	}
	if err != nil {
		return Info{}, refused(err)
	}
	old, err := b.replaceable(ctx, info.Name, o)
	if err != nil {
		return Info{}, err
	}
	info.ID, info.Lease = rand.Text(), o.Lease
	h := head{Info: info}
	upload := b.Prefix + "u/" + h.ID
	var txn kv.Txn
	var buf bytes.Buffer
	for {
		buf.Reset()
		n, err := buf.ReadFrom(io.LimitReader(r, chunkBytes)) // io.ReadFull would take a truncated source for a short one
		if err != nil {
			return Info{}, refused(err)
		}
		// A transaction cannot attach a chunk to a lease that it creates.
		if txn.If == nil && (n == chunkBytes || (n > tailBytes && o.TTL != 0)) {
			txn.If = []kv.Compare{kv.Exists(upload)}
			beating, stop := context.WithCancel(ctx)
			defer func() {
				if stop(); h.Revision == 0 {
					b.abort(ctx, h.ID)
				}
			}()
			if h.Lease, err = b.begin(beating, upload, h.Name, o); err != nil {
				return Info{}, refused(err)
			}
			o.TTL = 0
		}
		if txn.Then, err = b.add(&h, buf.Bytes()); err != nil {
			return Info{}, err
		}
		if n < chunkBytes {
			break
		}
		if res, err := b.Store.Txn(ctx, txn); err != nil || !res.Succeeded {
			return Info{}, refused(cmp.Or(err, errSwept))
		}
	}
	set := kv.SetOp(b.headKey(h.Name), h.encode())
	set.Lease, set.TTL = h.Lease, o.TTL
	txn.Then = append(txn.Then, set, kv.Op{Kind: kv.OpGet, Range: set.Range, KeysOnly: true})
	if txn.If != nil {
		txn.Then = append(txn.Then, kv.DeleteOp(kv.Prefix(upload)))
	}
	res, err := b.replace(ctx, h.Name, old, o, txn)
	for _, result := range res.Results {
		for _, item := range result.Items {
			h.Revision, h.Lease = item.ModRevision, item.Lease
		}
	}
	return h.Info, err
}

// add puts data after the last chunk of h, in place of its tail. It returns the new chunks.
func (b Bucket) add(h *head, data []byte) (ops []kv.Op, err error) {
	for len(data) > tailBytes {
		n := min(len(data), chunkBytes)
		h.Size += int64(n)
		op := kv.SetOp(b.chunkKey(h.ID, h.Size), b.seal(data[:n]))
		op.Lease = h.Lease
		ops, data = append(ops, op), data[n:]
	}
	if h.Chunks += len(ops); h.Chunks > maxChunks {
		err = refused(fmt.Errorf("%w: the blob has %d chunks", kv.ErrTooLarge, maxChunks))
	}
	h.Size += int64(len(data))
	h.tail = b.seal(data)
	return ops, err
}

// replace commits txn, and deletes the chunks of the head that is current then.
func (b Bucket) replace(ctx context.Context, name string, old head, o kv.SetOptions, txn kv.Txn) (kv.TxnResult, error) {
	for range attempts {
		outer := kv.Txn{If: sameChunks(b.headKey(name), old, o), Then: []kv.Op{kv.TxnOp(txn)}}
		if old.Chunked {
			inner := txn
			inner.Then = append(slices.Clip(txn.Then), b.deleteChunks(old.ID))
			outer.Then[0] = kv.TxnOp(inner)
		}
		res, err := b.Store.Txn(ctx, outer)
		switch {
		case err != nil:
			return kv.TxnResult{}, err
		case res.Succeeded && res.Results[0].Txn.Succeeded:
			return *res.Results[0].Txn, nil
		case res.Succeeded:
			return kv.TxnResult{}, refused(errSwept)
		}
		if old, err = b.replaceable(ctx, name, o); err != nil {
			return kv.TxnResult{}, err
		}
	}
	return kv.TxnResult{}, refused(kv.ErrConflict)
}

// sameChunks holds while the head refers to the chunks of old, or like old to none. A comparison of
// revisions would let a busy appender starve a slow caller.
func sameChunks(key string, old head, o kv.SetOptions) []kv.Compare {
	if o.Conditional || old.ID == "" {
		return []kv.Compare{kv.RevisionIs(key, old.Revision)}
	}
	start := `{"chunked":false`
	if old.Chunked {
		start = `{"chunked":true,"id":"` + old.ID
	}
	return []kv.Compare{
		{Range: kv.Key(key), Target: kv.TargetValue, Is: kv.Greater, Value: []byte(start)},
		{Range: kv.Key(key), Target: kv.TargetValue, Is: kv.Less, Value: []byte(start + "\xff")},
	}
}

// begin registers an upload, and keeps it alive until ctx is done. It returns the lease of the chunks.
func (b Bucket) begin(ctx context.Context, upload, name string, o kv.SetOptions) (kv.LeaseID, error) {
	if err := b.Sweep(ctx); err != nil {
		return 0, err
	}
	marker, alive := kv.SetOp(upload, []byte("n/"+name)), kv.SetOp(upload+"/alive", nil)
	marker.Lease, marker.TTL, alive.TTL = o.Lease, o.TTL, aliveTTL
	res, err := b.Store.Txn(ctx, kv.Txn{Then: []kv.Op{marker, alive, kv.GetOp(marker.Range)}})
	if err != nil {
		return 0, err
	}
	go func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(aliveTTL / 4): // after a failure, the upload learns whether it was swept
				_, _ = b.Store.Txn(ctx, kv.Txn{If: []kv.Compare{kv.Exists(upload)}, Then: []kv.Op{alive}})
			}
		}
	}()
	return res.Results[2].Items[0].Lease, nil
}

// abort leaves the upload to Sweep if it fails.
func (b Bucket) abort(ctx context.Context, id string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_ = b.remove(ctx, id)
}

// remove deletes an upload unless it has been committed, which deletes its key.
func (b Bucket) remove(ctx context.Context, id string, conditions ...kv.Compare) error {
	upload := b.Prefix + "u/" + id
	_, err := b.Store.Txn(ctx, kv.Txn{
		If:   append(conditions, kv.Exists(upload)),
		Then: []kv.Op{kv.DeleteOp(kv.Prefix(upload)), b.deleteChunks(id)},
	})
	return err
}

// Sweep deletes the uploads of writers that died more than a minute ago. Each Put of a large blob calls it first.
func (b Bucket) Sweep(ctx context.Context) error {
	previous := ""
	for item, err := range kv.Sub(b.Store, b.Prefix+"u/").Scan(ctx, kv.All(), kv.Reverse()) {
		id, alive := item.Key, item.Key+"/alive"
		if name, ok := strings.CutPrefix(string(item.Value), "n/"); ok && previous != alive {
			var h head // a copy of earlier keys can bring back an upload that has been committed
			if h, err = b.replaceable(ctx, name, kv.SetOptions{}); err == nil && h.ID != id {
				err = b.remove(ctx, id, kv.Absent(b.Prefix+"u/"+alive))
			}
		}
		if previous = id; err != nil {
			return err
		}
	}
	return nil
}

// Append adds data to a blob from Create, at one revision, within the size limit of a transaction.
// It returns kv.ErrNotFound if the blob is gone, and kv.ErrConflict if it is finished.
func (b Bucket) Append(ctx context.Context, name string, data []byte, conditions ...kv.WriteCondition) (Info, error) {
	return b.grow(ctx, name, conditionOf(conditions), func(tx *kv.Tx, h *head) error {
		tail, err := b.unseal(h.tail)
		if err == nil && !h.Growing {
			err = fmt.Errorf("%w: the blob is finished", kv.ErrConflict)
		}
		if err != nil {
			return refused(err)
		}
		h.Size -= int64(len(tail))
		chunks, err := b.add(h, append(tail, data...))
		for _, op := range chunks {
			key, _ := op.Range.Single()
			err = errors.Join(err, tx.Set(key, op.Value, kv.WithLease(op.Lease)))
		}
		return err
	})
}

// Finish ends the appends to a blob, and so the loops of Follow.
func (b Bucket) Finish(ctx context.Context, name string, conditions ...kv.WriteCondition) (Info, error) {
	return b.grow(ctx, name, conditionOf(conditions), func(_ *kv.Tx, h *head) error {
		h.Growing = false
		return nil
	})
}

func (b Bucket) grow(ctx context.Context, name string, o kv.SetOptions, change func(*kv.Tx, *head) error) (Info, error) {
	var h head
	rev, err := b.Store.Update(ctx, func(tx *kv.Tx) (err error) {
		if h, err = b.decode(tx.Get(b.headKey(name))); err != nil {
			return err
		}
		if o.Conditional && h.Revision != o.IfRevision {
			return refused(kv.ErrConflict)
		}
		if err := change(tx, &h); err != nil {
			return err
		}
		return tx.Set(b.headKey(name), h.encode(), kv.WithLease(h.Lease))
	})
	h.Revision = rev
	return h.Info, err
}
