package client

import (
	"context"
	"fmt"
	"iter"
	"net/http"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/base/hint"
	"github.com/replkv/replkv/internal/kvimpl"
	"github.com/replkv/replkv/kv"
)

// This file lets an Update take its revision from its first read, which saves a request. That read
// is linearizable, so its revision includes everything that was committed before the Update began.
//
// The response to a Get has no revision, so a first Get is sent as a Txn that only reads. A member
// may refuse that where it would answer the Get: an access rule may go by the name of the call, a
// key that is read ahead may be forbidden, or the items may exceed the limits of a Txn. So if the
// first read fails, the snapshot asks for the revision, and repeats the read like any later one.

// deferredSnapshot is the snapshot of a run that has no revision to begin with. Its rev is 0 until it has chosen one.
type deferredSnapshot struct {
	*snapshot
	ctx context.Context // of the Update
	err error           // why it has no revision; once this is set, rev stays 0
}

var _ kvimpl.Deferred = (*deferredSnapshot)(nil)

// Err implements kvimpl.Deferred.
func (d *deferredSnapshot) Err() error { return d.err }

// undecided reports whether d has neither chosen a revision nor failed to.
func (d *deferredSnapshot) undecided() bool { return d.rev == 0 && d.err == nil }

func (d *deferredSnapshot) Revision() kv.Revision {
	if d.undecided() {
		d.askRevision()
	}
	return d.rev
}

func (d *deferredSnapshot) askRevision() { d.rev, d.err = d.c.Revision(d.ctx) }

// fallBack is for a first read that has brought no revision. If the cluster is unavailable, a
// further request would only wait just as long again.
func (d *deferredSnapshot) fallBack(err error) {
	if kv.HTTPStatus(err) == http.StatusServiceUnavailable {
		d.err = err
		return
	}
	d.askRevision()
}

func (d *deferredSnapshot) Get(ctx context.Context, key string) (kv.Item, error) {
	if d.undecided() {
		if err := d.getFirst(ctx, hint.LoopOf(ctx).FirstBatch(key)); err != nil {
			d.fallBack(err)
		}
	}
	if d.err != nil {
		return kv.Item{}, d.err
	}
	return d.snapshot.Get(ctx, key)
}

// getFirst chooses the revision, and keeps the items of the keys for the Gets.
func (d *deferredSnapshot) getFirst(ctx context.Context, keys []string) error {
	res, err := d.c.getWithRevision(ctx, keys)
	if err != nil {
		return err
	}
	d.rev = kv.Revision(res.GetRevision())
	for i, result := range res.GetResults() {
		var item kv.Item
		if items := result.GetItems(); len(items) > 0 {
			item = itemFromProto(items[0], false)
		}
		d.keep(keys[i], item)
	}
	return nil
}

// getWithRevision reads the keys at the current revision. The response has a result for each key.
func (c *Client) getWithRevision(ctx context.Context, keys []string) (*replkvv1.TxnResponse, error) {
	txn := kv.Txn{Then: make([]kv.Op, len(keys))}
	size := 0
	for i, key := range keys {
		txn.Then[i] = kv.GetOp(kv.Key(key))
		size += 2 * len(key) // a range has two bounds
	}
	if err := checkSize(size); err != nil {
		return nil, notDone("Get", err)
	}
	res, err := invoke(ctx, c, "Get", effectRead, services.Txn, txnToProto(&txn))
	if err != nil {
		return nil, err
	}
	if res.GetRevision() <= 0 || len(res.GetResults()) != len(keys) {
		return nil, notDone("Get", fmt.Errorf("%w: the response lacks the revision or the result of a key", kv.ErrCorrupt))
	}
	c.inquiry.served()
	return res, nil
}

func (d *deferredSnapshot) Scan(ctx context.Context, r kv.Range, o kv.ScanOptions) iter.Seq2[kv.Item, error] {
	return func(yield func(kv.Item, error) bool) {
		if d.undecided() && d.scanFirst(ctx, r, o, yield) {
			return
		}
		if d.err != nil {
			yield(kv.Item{}, d.err)
			return
		}
		d.snapshot.Scan(ctx, r, o)(yield)
	}
}

// scanFirst runs a scan that chooses the revision, which it does before it yields an item. If the
// scan ends without a revision, scanFirst has yielded nothing, and returns false.
func (d *deferredSnapshot) scanFirst(ctx context.Context, r kv.Range, o kv.ScanOptions, yield func(kv.Item, error) bool) (chosen bool) {
	o.ReadAt = &d.rev
	var failed error
	for item, err := range d.keeping(d.c.Scan(ctx, r, kvimpl.ScanWith(o)), o) {
		if d.rev == 0 {
			failed = err
			break
		}
		if !yield(item, err) {
			break
		}
	}
	if d.rev == 0 {
		d.fallBack(failed)
		return false
	}
	return true
}
