package service

import (
	"context"
	"iter"

	"github.com/replkv/replkv/internal/base/opkind"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/member/session"
	"github.com/replkv/replkv/internal/rpc/audit"
	"github.com/replkv/replkv/kv"
)

// bulk is a Backend that logs the calls that read or delete many keys.
type bulk struct {
	Backend
	log *audit.Log
}

// isAll reports whether a range has all keys. No key is empty.
func isAll(r kv.Range) bool { return r.Covers(kv.From("\x00")) }

func (b bulk) read(ctx context.Context, op string, r kv.Range) {
	b.log.Record(ctx, audit.Bulk, "range read", "op", op, "keys", r)
}

func (b bulk) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	items := b.Backend.Scan(ctx, r, opts...)
	if audit.IsExport(ctx) {
		b.log.Record(ctx, audit.Bulk, "range exported", "keys", r)
		return items
	}
	if isAll(r) {
		b.read(ctx, "Scan", r)
		return items
	}
	return func(yield func(kv.Item, error) bool) {
		n := 0
		for item, err := range items {
			n++
			if n == audit.ManyKeys {
				b.read(ctx, "Scan", r)
			}
			if !yield(item, err) {
				return
			}
		}
	}
}

func (b bulk) ReadMany(ctx context.Context, keys []string, fn func(kv.Item, error) bool, opts ...kv.ReadOption) error {
	b.readMany(ctx, "GetMany", len(keys))
	return b.Backend.ReadMany(ctx, keys, fn, opts...)
}

func (b bulk) readMany(ctx context.Context, op string, n int) {
	if n >= audit.ManyKeys {
		b.log.Record(ctx, audit.Bulk, "many keys read", "op", op, "count", n)
	}
}

func (b bulk) Watch(ctx context.Context, r kv.Range, opts ...kv.WatchOption) iter.Seq2[kv.Change, error] {
	if isAll(r) {
		b.read(ctx, "Watch", r)
	}
	return b.Backend.Watch(ctx, r, opts...)
}

func (b bulk) WatchBatches(ctx context.Context, r kv.Range, opts ...kv.WatchOption) iter.Seq2[[]kv.Change, error] {
	if isAll(r) {
		b.read(ctx, "Watch", r)
	}
	return b.Backend.WatchBatches(ctx, r, opts...)
}

// deleted logs the deletion of a range, unless it is certain that no key was deleted.
func (b bulk) deleted(ctx context.Context, op string, r kv.Range, n int64, rev kv.Revision, err error) {
	switch _, single := r.Single(); {
	case single:
	case err == nil && n > 0:
		b.log.Record(ctx, audit.Bulk, "range deleted", "op", op, "keys", r, "deleted", n, "revision", rev)
	case err != nil && kv.OutcomeOf(err) != kv.OutcomeNotDone:
		b.log.Record(ctx, audit.Bulk, "range perhaps deleted", "op", op, "keys", r, "error", err)
	}
}

// txn logs the steps that have run. After an error, that may be those of either branch. It returns
// how many keys the steps have read that have no line of their own.
func (b bulk) txn(ctx context.Context, t *kv.Txn, res *kv.TxnResult, rev kv.Revision, err error) (read int) {
	for i, branch := range [...][]kv.Op{t.Then, t.Else} {
		if err == nil && (res == nil || res.Succeeded != (i == 0)) {
			continue
		}
		for j := range branch {
			var step kv.OpResult
			if err == nil && j < len(res.Results) {
				step = res.Results[j]
			}
			switch op := &branch[j]; {
			case op.Txn != nil:
				read += b.txn(ctx, op.Txn, step.Txn, rev, err)
			case opkind.OfStep(op.Kind).Deletes:
				b.deleted(ctx, "Txn", op.Range, step.Count, rev, err)
			case len(step.Items) >= audit.ManyKeys || (len(step.Items) > 0 && isAll(op.Range)):
				b.read(ctx, "Txn", op.Range)
			default:
				read += len(step.Items)
			}
		}
	}
	return read
}

func (b bulk) Write(ctx context.Context, batch *session.RemoteBatch) ([]session.RemoteResult, error) {
	results, err := b.Backend.Write(ctx, batch)
	for i := range batch.Writes {
		w := &batch.Writes[i]
		if w.Refused != nil || (w.Kind != command.DeleteRange && w.Kind != command.Txn) {
			continue
		}
		res := session.RemoteResult{Err: err}
		if err == nil && i < len(results) {
			res = results[i]
		}
		if w.Kind == command.Txn {
			b.readMany(ctx, w.Name(), b.txn(ctx, &w.Txn, &res.Txn, res.Txn.Revision, res.Err))
		} else {
			b.deleted(ctx, w.Name(), w.Range, res.Deleted, res.Revision, res.Err)
		}
	}
	return results, err
}
