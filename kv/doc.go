// Package kv contains the types shared by the embedded store and the remote client: items, ranges,
// options, errors and the KV interface. It also has tables and bulk writers, which work with any KV.
// It depends on no other module, so a process that uses only the remote client (package client) does
// not link the storage engine. Package replkv has aliases for what most programs need, so users of
// the embedded store can write replkv.Item, replkv.Prefix and replkv.ErrNotFound.
package kv

import (
	"context"
	"iter"
)

// KV is the interface implemented by both the embedded store (*replkv.DB) and the remote client
// (*client.Client).
//
// Every call returns when its ctx is done. A key is any non-empty sequence of bytes. Arguments are
// copied before a call returns, and returned values belong to the caller. Reads are linearizable
// unless an option says otherwise. After a failed write, OutcomeOf reports whether the write was
// applied.
type KV interface {
	// Get returns the item stored under key, or ErrNotFound.
	Get(ctx context.Context, key string, opts ...GetOption) (Item, error)
	// Set stores value under key and returns the new revision. If a condition (IfRevision,
	// IfAbsent) does not hold, it returns ErrConflict and changes nothing.
	Set(ctx context.Context, key string, value []byte, opts ...SetOption) (Revision, error)
	// Delete deletes key. If the key does not exist, Delete succeeds with Deleted == 0, and the
	// revision does not change.
	Delete(ctx context.Context, key string, opts ...DeleteOption) (DeleteResult, error)
	// DeleteRange deletes all keys in r at a single revision. If r contains more keys than one
	// transaction may delete, it deletes nothing and returns ErrTooLarge.
	DeleteRange(ctx context.Context, r Range, opts ...DeleteOption) (DeleteResult, error)
	// GetMany returns the items for those keys that exist. They may have been read at different
	// revisions. Use View to read several items at the same revision.
	GetMany(ctx context.Context, keys ...string) (map[string]Item, error)
	// Txn runs a transaction atomically at a single revision. It is not an error if a comparison does
	// not hold. Txn returns ErrTooLarge if the transaction has too many operations, or reads or
	// returns too much data. It may return 1 MiB; View and Scan read any amount.
	Txn(ctx context.Context, t Txn) (TxnResult, error)
	// View runs fn on the state at one revision and returns fn's error unchanged.
	View(ctx context.Context, fn func(*ReadTx) error, opts ...ReadOption) error
	// Update runs fn and commits its writes. If anything that fn read has changed before the commit,
	// Update runs fn again, so fn must not have side effects. It returns the revision of the commit,
	// or, if fn wrote nothing, the revision that it read. If fn returns an error, nothing is written
	// and Update returns that error unchanged, so OutcomeOf returns OutcomeUnknown for it.
	Update(ctx context.Context, fn func(*Tx) error) (Revision, error)
	// Scan yields the items in r in key order. It reads them all at one revision, which is chosen when
	// the loop begins. If an error occurs, it is yielded in the last pair. Breaking out of the loop
	// releases all resources. No lock is held while the loop body runs.
	Scan(ctx context.Context, r Range, opts ...ScanOption) iter.Seq2[Item, error]
	// Watch yields the changes in r in order, each exactly once. By default it starts with the first
	// write after the loop begins; AfterRevision and FromRevision change that. It runs until the body
	// breaks out of the loop or an error occurs, which is yielded in the last pair. The error is a
	// *CompactedError if history was compacted before it could be delivered, ErrOverloaded if there
	// are too many watches, ErrNoLeader, ErrClosed, or the error from ctx. A slow loop body does not
	// delay other watches and does not miss any changes.
	Watch(ctx context.Context, r Range, opts ...WatchOption) iter.Seq2[Change, error]
	// Count returns the number of keys in r. It reads every one of them, however many there are.
	Count(ctx context.Context, r Range, opts ...ReadOption) (int64, error)
	// Revision returns the revision that a read with the same options would see. Without options, this
	// is the current revision.
	Revision(ctx context.Context, opts ...ReadOption) (Revision, error)
}
