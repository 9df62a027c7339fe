// Package kv is the API that the embedded store (*replkv.DB) and the remote client (*client.Client)
// have in common. Both implement [KV], so code that takes a KV works with either. Code that also
// needs leases takes a [Store].
//
// Package replkv has aliases for most names here, such as replkv.Item and replkv.ErrNotFound. A
// program with only a client imports this package instead, which does not link the storage engine.
//
// # Read and write
//
// Keys are strings, and values are bytes. Here, s is a KV:
//
//	rev, err := s.Set(ctx, "roles/ann", []byte("admin"))
//	item, err := s.Get(ctx, "roles/ann")
//	for item, err := range s.Scan(ctx, kv.Prefix("roles/"), kv.Limit(10)) { ... }
//
// A read returns an [Item]. [Key], [Prefix], [Between], [From] and [All] create a [Range] of keys.
// Options change what a call does:
//
//   - [IfAbsent] and [IfRevision] make a write conditional.
//   - [TTL] and [WithLease] make a key expire. [Lessor] describes leases.
//   - [AtRevision] reads an earlier state. [MaxStaleness] and [Local] allow stale data.
//   - [Limit], [Reverse] and [KeysOnly] apply to a Scan.
//
// [Add] changes a counter, and [List] shows keys like a directory. A [BulkWriter] loads any number
// of keys, and [ClearRange] deletes any number.
//
// # Errors
//
// Use errors.Is to test for an error such as [ErrNotFound] or [ErrConflict]. A write that returns
// an error may still have taken effect, which [OutcomeOf] reports. [HTTPStatus] turns an error
// into a status code.
//
// # Transactions
//
// Update passes a [Tx] to your function, and commits its writes together. After a conflict, Update
// runs the function again, so the function must have no side effects:
//
//	_, err = s.Update(ctx, func(tx *kv.Tx) error {
//		id, err := tx.Add("last-order", 1)
//		if err != nil {
//			return err
//		}
//		return tx.Set(fmt.Sprint("orders/", id), []byte("a book"))
//	})
//
// [Tx.Increment] adds to a counter without reading it, and so without conflicts.
//
// View passes a [ReadTx], which reads one revision. A [Txn] sends conditions and operations that
// you know in advance, in one round trip.
//
// # Tables
//
// A [Table] stores the values of one Go type, as JSON or with your own [Codec]:
//
//	users := kv.Table[User]{Store: s, Prefix: "users/"}
//	_, err = users.Set(ctx, "bob", User{Email: "bob@example.com"})
//	bob, err := users.Get(ctx, "bob") // bob.Value is a User
//
// A table owns every key below its prefix. So end each prefix with a separator, and never put one
// table below another.
//
// [Table.In] uses a table in an Update, [Table.Page] lists it in pages, and [Table.Migrate]
// rewrites its records. An [IndexedTable] also finds records by their contents. [Sub] gives a
// component or a tenant its own part of the keys.
//
// # Watches
//
// Watch yields a [Change] for each revision that changes a range, and resumes with [AfterRevision].
// [WatchSnapshot] yields the existing keys first, and continues after an outage. A [Mirror] keeps a
// table in memory.
//
// # Wrappers
//
// A wrapper is your own [KV] that calls another, for example to log or to restrict calls. It must
// pass on the context, the options and the errors. Which methods a table or a queue calls, and how
// often, can change between releases, except for what CHANGELOG.md states.
//
//   - A wrapper may add [Local] or [MaxStaleness] to reads. Tables, [List] and queues still work.
//     Locks and elections still read the current state, so they need a quorum. But in package
//     concurrency, Leader and Observe follow these options, and can report a former leader.
//   - To refuse a DeleteRange, return [ErrPermissionDenied], [ErrInvalidArgument] or [ErrTooLarge].
//     [ClearRange] then deletes its range in parts.
//   - A wrapper that limits the rate of calls must allow for a Get for each record of a Find.
//
// If your wrapper changes neither keys nor values, give it a method that returns the store behind it:
//
//	func (w logged) Unwrap() kv.KV { return w.KV }
//
// [Table.In] and [Tx.For] use it to find the keys of a table or a queue in a transaction that another
// store has begun. They never send a call to the store that it returns. The reads and writes of a
// transaction do not go through a wrapper's Get and Set, so change values with a [Codec].
//
// Without Unwrap, begin the transaction on the Store of the table or queue. In other transactions,
// calls return [ErrInvalidArgument] if a [Sub] above the wrapper would be lost, or if the store that
// the wrapper embeds has other keys than the transaction. They also do so if each store in the
// wrapper's named fields is a Sub that the transaction is not inside. They read those fields under the
// wrapper's own mutexes, and skip that check while another caller has locked one.
//
// Any other wrapper is taken to be the transaction's own store, and so is a nil Store. That includes a
// wrapper with a field whose type shows further stores, such as map[string]kv.KV or func(string) kv.KV.
// So a wrapper that changes keys should use a named field. That also keeps it from inheriting the Unwrap
// of another wrapper.
//
// # Other names
//
// [Cluster] manages the members, and [Access] describes a call to a function that authorizes it.
// Only implementations of KV need [NewTx], [Snapshot], and structs such as [SetOptions].
package kv

import (
	"context"
	"iter"
)

// KV is the interface implemented by both the embedded store (*replkv.DB) and the remote client
// (*client.Client). To wrap one, see "Wrappers" in the package's documentation.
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
