package replkv

import (
	"context"
	"iter"
	"time"

	"github.com/replkv/replkv/kv"
)

// These types are defined in package kv, which is shared with package client. Their fields and
// methods are documented there, for example: go doc github.com/replkv/replkv/kv.Table.Set
type (
	// KV is the interface of a store. *DB and package client's *Client both implement it.
	// See [kv.KV].
	KV = kv.KV
	// Lessor is the interface for leases. *DB and package client's *Client both implement it.
	// See [kv.Lessor].
	Lessor = kv.Lessor
	// Adder is the interface for counters. *DB and package client's *Client both implement it.
	// See [kv.Adder].
	Adder = kv.Adder
	// Item is a key with its value, revisions and lease.
	// See [kv.Item].
	Item = kv.Item
	// Revision is a version of the store. Each transaction that changes something creates a new one.
	// See [kv.Revision].
	Revision = kv.Revision
	// Format is a version of what a cluster stores and replicates.
	// See [kv.Format].
	Format = kv.Format
	// LeaseID identifies a lease.
	// See [kv.LeaseID], and its method [kv.LeaseID.Validate].
	LeaseID = kv.LeaseID
	// LeaseInfo describes a lease.
	// See [kv.LeaseInfo].
	LeaseInfo = kv.LeaseInfo
	// LeaseKind says what has created a lease.
	// See [kv.LeaseKind].
	LeaseKind = kv.LeaseKind
	// Range is a range of keys. See Key, Prefix, Between, From and All.
	// See [kv.Range], and its methods [kv.Range.After], [kv.Range.Before], [kv.Range.Bounds], [kv.Range.Contains],
	// [kv.Range.Covers], [kv.Range.IsZero], [kv.Range.Single] and [kv.Range.Validate].
	Range = kv.Range
	// Access describes a remote call, so that the function passed to Authorize can allow or refuse it.
	// See [kv.Access], and its method [kv.Access.Within].
	Access = kv.Access
	// AccessKind tells whether a call reads, writes or administers the store.
	// See [kv.AccessKind].
	AccessKind = kv.AccessKind
	// DeleteResult is the result of a deletion.
	// See [kv.DeleteResult].
	DeleteResult = kv.DeleteResult
	// Error is the type of the errors that calls return. It includes the outcome. Use errors.As to
	// obtain it.
	// See [kv.Error].
	Error = kv.Error
	// CompactedError means that a revision is no longer available. It contains the oldest revision
	// that is still available.
	// See [kv.CompactedError].
	CompactedError = kv.CompactedError
	// Outcome tells whether a failed write was applied.
	// See [kv.Outcome].
	Outcome = kv.Outcome
	// GetOption is an option for Get.
	// See [kv.GetOption].
	GetOption = kv.GetOption
	// SetOption is an option for Set.
	// See [kv.SetOption].
	SetOption = kv.SetOption
	// DeleteOption is an option for Delete and DeleteRange.
	// See [kv.DeleteOption].
	DeleteOption = kv.DeleteOption
	// ScanOption is an option for Scan.
	// See [kv.ScanOption].
	ScanOption = kv.ScanOption
	// ReadOption is an option for any read. It selects which state the read sees.
	// See [kv.ReadOption].
	ReadOption = kv.ReadOption
	// WatchOption is an option for Watch.
	// See [kv.WatchOption].
	WatchOption = kv.WatchOption
	// Change contains all events at one revision.
	// See [kv.Change].
	Change = kv.Change
	// Event is a put or a deletion of a single key.
	// See [kv.Event].
	Event = kv.Event
	// EventKind distinguishes puts from deletions.
	// See [kv.EventKind].
	EventKind = kv.EventKind
	// WriteCondition is an option for Set and Delete. The write takes effect only if the condition
	// holds.
	// See [kv.WriteCondition].
	WriteCondition = kv.WriteCondition
	// Member is a member of the cluster.
	// See [kv.Member].
	Member = kv.Member
	// Membership lists the members of the cluster.
	// See [kv.Membership], and its methods [kv.Membership.Find] and [kv.Membership.Voters].
	Membership = kv.Membership
	// MemberOption is an option for a membership change.
	// See [kv.MemberOption].
	MemberOption = kv.MemberOption
	// Txn is a transaction: comparisons, the operations to run if all of them hold, and the operations
	// to run otherwise.
	// See [kv.Txn], and its methods [kv.Txn.ReadOnly], [kv.Txn.Size] and [kv.Txn.Validate].
	Txn = kv.Txn
	// TxnResult is the result of a Txn.
	// See [kv.TxnResult].
	TxnResult = kv.TxnResult
	// Compare is a comparison in a Txn.
	// See [kv.Compare], and its method [kv.Compare.Holds].
	Compare = kv.Compare
	// Op is an operation in a Txn.
	// See [kv.Op].
	Op = kv.Op
	// OpResult is the result of an Op.
	// See [kv.OpResult].
	OpResult = kv.OpResult
	// ReadTx is passed to the function that View runs. It can only read.
	// See [kv.ReadTx], and its methods [kv.ReadTx.Count], [kv.ReadTx.End], [kv.ReadTx.For], [kv.ReadTx.Get], [kv.ReadTx.GetMany],
	// [kv.ReadTx.Revision], [kv.ReadTx.Scan] and [kv.ReadTx.Sub].
	ReadTx = kv.ReadTx
	// Tx is passed to the function that Update runs. It can read and write.
	// See [kv.Tx], and its methods [kv.Tx.Add], [kv.Tx.Changes], [kv.Tx.Count], [kv.Tx.Delete], [kv.Tx.DeleteRange], [kv.Tx.End],
	// [kv.Tx.For], [kv.Tx.Get], [kv.Tx.GetMany], [kv.Tx.Increment], [kv.Tx.Require], [kv.Tx.Revision], [kv.Tx.Scan], [kv.Tx.Set],
	// [kv.Tx.Sub] and [kv.Tx.Txn].
	Tx = kv.Tx
	// Table stores values of a single Go type under keys with a common prefix.
	// See [kv.Table], and its methods [kv.Table.At], [kv.Table.Count], [kv.Table.Decode], [kv.Table.Delete], [kv.Table.Get],
	// [kv.Table.In], [kv.Table.Migrate], [kv.Table.MigrateByKey], [kv.Table.Mirror], [kv.Table.OpenMirror], [kv.Table.Page], [kv.Table.Scan],
	// [kv.Table.Set], [kv.Table.SetOp], [kv.Table.Watch] and [kv.Table.WatchSnapshot].
	Table[T any] = kv.Table[T]
	// ListEntry is a key, or a group of keys, that List has found.
	// See [kv.ListEntry].
	ListEntry = kv.ListEntry
	// Mirror is a copy of a Table in memory.
	// See [kv.Mirror], and its methods [kv.Mirror.All], [kv.Mirror.AsOf], [kv.Mirror.Await], [kv.Mirror.Close] and [kv.Mirror.Get].
	Mirror[T any] = kv.Mirror[T]
	// TableTx is a Table inside an Update.
	// See [kv.TableTx], and its methods [kv.TableTx.Delete], [kv.TableTx.Get], [kv.TableTx.Scan] and [kv.TableTx.Set].
	TableTx[T any] = kv.TableTx[T]
	// TableView is a Table inside a View.
	// See [kv.TableView], and its methods [kv.TableView.Get] and [kv.TableView.Scan].
	TableView[T any] = kv.TableView[T]
	// TableChange is a Change to a Table.
	// See [kv.TableChange].
	TableChange[T any] = kv.TableChange[T]
	// TableEvent is an Event in a Table.
	// See [kv.TableEvent].
	TableEvent[T any] = kv.TableEvent[T]
	// Entry is an item in a Table.
	// See [kv.Entry].
	Entry[T any] = kv.Entry[T]
	// IndexedTable is a Table whose records can also be found by their contents.
	// See [kv.IndexedTable], and its methods [kv.IndexedTable.At], [kv.IndexedTable.Build], [kv.IndexedTable.BulkWriter],
	// [kv.IndexedTable.Clear], [kv.IndexedTable.Count], [kv.IndexedTable.Delete], [kv.IndexedTable.DropIndex], [kv.IndexedTable.Find],
	// [kv.IndexedTable.Get], [kv.IndexedTable.In], [kv.IndexedTable.Lookup], [kv.IndexedTable.Migrate], [kv.IndexedTable.MigrateByKey],
	// [kv.IndexedTable.Page], [kv.IndexedTable.Rebuild], [kv.IndexedTable.Scan], [kv.IndexedTable.Set], [kv.IndexedTable.Verify] and [kv.IndexedTable.Watch].
	IndexedTable[T any] = kv.IndexedTable[T]
	// Index declares an index of an IndexedTable.
	// See [kv.Index].
	Index[T any] = kv.Index[T]
	// IndexedTx is an IndexedTable inside an Update.
	// See [kv.IndexedTx], and its methods [kv.IndexedTx.Delete], [kv.IndexedTx.Find], [kv.IndexedTx.Get], [kv.IndexedTx.Lookup],
	// [kv.IndexedTx.Scan] and [kv.IndexedTx.Set].
	IndexedTx[T any] = kv.IndexedTx[T]
	// IndexedView is an IndexedTable inside a View.
	// See [kv.IndexedView], and its methods [kv.IndexedView.Find], [kv.IndexedView.Get], [kv.IndexedView.Lookup] and
	// [kv.IndexedView.Scan].
	IndexedView[T any] = kv.IndexedView[T]
	// IndexedWriter loads any number of records into an IndexedTable.
	// See [kv.IndexedWriter], and its methods [kv.IndexedWriter.Counts], [kv.IndexedWriter.Delete], [kv.IndexedWriter.Flush] and
	// [kv.IndexedWriter.Set].
	IndexedWriter[T any] = kv.IndexedWriter[T]
	// IndexProblem is a difference between a table and one of its indexes.
	// See [kv.IndexProblem].
	IndexProblem = kv.IndexProblem
	// UniqueError means that two records would have the same value in a unique index.
	// See [kv.UniqueError].
	UniqueError = kv.UniqueError
	// BulkWriter writes any number of keys in batches.
	// See [kv.BulkWriter], and its methods [kv.BulkWriter.Counts], [kv.BulkWriter.Delete], [kv.BulkWriter.Flush] and
	// [kv.BulkWriter.Set].
	BulkWriter = kv.BulkWriter
	// BulkCounts counts the writes of a bulk writer that are complete.
	// See [kv.BulkCounts].
	BulkCounts = kv.BulkCounts
	// BulkError describes why a bulk writer stopped, and what it left undone.
	// See [kv.BulkError].
	BulkError = kv.BulkError
	// BulkWrite identifies one write of a bulk writer.
	// See [kv.BulkWrite].
	BulkWrite = kv.BulkWrite
	// WriteTimes breaks down the duration of a write. See TraceWrites.
	// See [kv.WriteTimes].
	WriteTimes = kv.WriteTimes
	// Codec encodes and decodes the values of a Table.
	// See [kv.Codec].
	Codec = kv.Codec
	// GrantOption is an option for Grant.
	// See [kv.GrantOption].
	GrantOption = kv.GrantOption
	// LeaseOption is an option for TimeToLive.
	// See [kv.LeaseOption].
	LeaseOption = kv.LeaseOption
)

// The targets and relations of a Compare.
const (
	TargetVersion        = kv.TargetVersion
	TargetCreateRevision = kv.TargetCreateRevision
	TargetModRevision    = kv.TargetModRevision
	TargetValue          = kv.TargetValue
	TargetLease          = kv.TargetLease
	TargetUnchanged      = kv.TargetUnchanged
	Equal                = kv.Equal
	NotEqual             = kv.NotEqual
	Less                 = kv.Less
	Greater              = kv.Greater
)

// The kinds of operations in a Txn.
const (
	OpSet    = kv.OpSet
	OpGet    = kv.OpGet
	OpDelete = kv.OpDelete
	OpTxn    = kv.OpTxn
	OpAdd    = kv.OpAdd
)

// The outcomes of a write that returned an error.
const (
	OutcomeUnknown = kv.OutcomeUnknown
	OutcomeNotDone = kv.OutcomeNotDone
	OutcomeDone    = kv.OutcomeDone
)

// The kinds of access that a remote call may need.
const (
	AccessRead  = kv.AccessRead
	AccessWrite = kv.AccessWrite
	AccessAdmin = kv.AccessAdmin
)

// The kinds of events in a Watch.
const (
	EventPut    = kv.EventPut
	EventDelete = kv.EventDelete
)

// Limits for a Watch.
const (
	MinProgress      = kv.MinProgress      // the shortest interval that WithProgress accepts
	MaxPreviousBytes = kv.MaxPreviousBytes // total size of the previous items in one Change
)

// Errors that the store returns. Test for them with errors.Is.
var (
	ErrNotFound          = kv.ErrNotFound          // the key does not exist
	ErrClosed            = kv.ErrClosed            // the store is closed, or has stopped; see DB.Err
	ErrNoLeader          = kv.ErrNoLeader          // this member knows no leader, usually for lack of a quorum
	ErrOverloaded        = kv.ErrOverloaded        // too many calls, watches or leases; try again later
	ErrPermissionDenied  = kv.ErrPermissionDenied  // Authorize has refused the call, or the credential does not allow it
	ErrOutcomeUnknown    = kv.ErrOutcomeUnknown    // the write may have taken effect, or may still do so
	ErrCompacted         = kv.ErrCompacted         // the revision is no longer in the history; see CompactedError
	ErrFutureRevision    = kv.ErrFutureRevision    // the revision does not exist yet
	ErrTooLarge          = kv.ErrTooLarge          // a key, value, range or transaction exceeds a limit
	ErrInvalidArgument   = kv.ErrInvalidArgument   // the call is wrong in itself, so repeating it does not help
	ErrInvalidConfig     = kv.ErrInvalidConfig     // the settings are wrong, or do not fit the directory
	ErrConflict          = kv.ErrConflict          // a condition does not hold, or what was to be created exists
	ErrLeaseNotFound     = kv.ErrLeaseNotFound     // the lease has ended, or has never existed
	ErrQuota             = kv.ErrQuota             // the quota or a disk is full; deletions still work
	ErrRemoved           = kv.ErrRemoved           // this member was removed from its cluster
	ErrWrongCluster      = kv.ErrWrongCluster      // the directory, the archive or a peer belongs to another cluster or history
	ErrMemberNotFound    = kv.ErrMemberNotFound    // the cluster has no member with that ID
	ErrUnsafeChange      = kv.ErrUnsafeChange      // the change of the members or the format is not safe at the moment
	ErrStaleIdentity     = kv.ErrStaleIdentity     // the directory is a copy or empty, but the cluster knows another for its ID
	ErrFormatTooNew      = kv.ErrFormatTooNew      // a newer release has written the data
	ErrUpgradeNeeded     = kv.ErrUpgradeNeeded     // the call needs a higher format than the cluster's; see DB.Upgrade
	ErrDirLocked         = kv.ErrDirLocked         // another store has the directory open, or holds the archive's lock
	ErrCorrupt           = kv.ErrCorrupt           // data is damaged, or members differ
	ErrAlreadyRegistered = kv.ErrAlreadyRegistered // the gRPC server has that service already
	ErrSessionNotFound   = kv.ErrSessionNotFound   // a remote client's session has ended; package client opens another
	ErrResultDropped     = kv.ErrResultDropped     // the write has taken effect, but its result was too large to return
	ErrTxnTooOld         = kv.ErrTxnTooOld         // the function of a View or Update has read after more than 10 s
	ErrNotInteger        = kv.ErrNotInteger        // Add has found a value that is not a decimal int64
	ErrOverflow          = kv.ErrOverflow          // the sum of an Add would not fit into an int64
	ErrReadOnly          = kv.ErrReadOnly          // a Reader neither writes nor watches
	ErrUnknownIndex      = kv.ErrUnknownIndex      // the store enforces a unique index that this program does not declare
	ErrIndexNotReady     = kv.ErrIndexNotReady     // the index has not been built yet
	ErrInvalidCursor     = kv.ErrInvalidCursor     // the cursor of a page is damaged, or belongs to another query
	ErrUndecodable       = kv.ErrUndecodable       // a stored value cannot be decoded into the table's type
)

// OutcomeOf returns the outcome of a write that returned err. It returns OutcomeUnknown for errors
// returned by the function you pass to Update, even though nothing was written in that case. Such
// errors do not match ErrOutcomeUnknown.
func OutcomeOf(err error) Outcome { return kv.OutcomeOf(err) }

// Key returns the range that contains only k.
func Key(k string) Range { return kv.Key(k) }

// Prefix returns the range of all keys that begin with p.
func Prefix(p string) Range { return kv.Prefix(p) }

// Between returns the range of keys k with from <= k < to.
func Between(from, to string) Range { return kv.Between(from, to) }

// From returns the range of all keys at or above k.
func From(k string) Range { return kv.From(k) }

// All returns the range of all keys.
func All() Range { return kv.All() }

// Local reads this member's own state. This is fast and needs no quorum, but the data may be stale.
func Local() ReadOption { return kv.Local() }

// MaxStaleness allows a read of this member's own state if it is at most d old.
func MaxStaleness(d time.Duration) ReadOption { return kv.MaxStaleness(d) }

// AtLeast waits until this member has applied revision r and then reads its state. [Local] or [MaxStaleness] applies after that wait.
func AtLeast(r Revision) ReadOption { return kv.AtLeast(r) }

// AtRevision reads the state at revision r.
func AtRevision(r Revision) ReadOption { return kv.AtRevision(r) }

// Limit stops a Scan after n items. Limit(0) means no limit.
func Limit(n int) ScanOption { return kv.Limit(n) }

// Reverse scans from the last key to the first.
func Reverse() ScanOption { return kv.Reverse() }

// KeysOnly leaves Item.Value nil.
func KeysOnly() ScanOption { return kv.KeysOnly() }

// ReadAt sets *rev to the revision that a Scan reads, before the Scan yields the first item.
func ReadAt(rev *Revision) ScanOption { return kv.ReadAt(rev) }

// IfRevision makes a Set or Delete conditional on the key's ModRevision. 0 means that the key must
// not exist.
func IfRevision(r Revision) WriteCondition { return kv.IfRevision(r) }

// IfAbsent makes a Set succeed only if the key does not exist.
func IfAbsent() SetOption { return kv.IfAbsent() }

// ReturnPrevTo sets *item to the item that a Set replaces.
func ReturnPrevTo(item *Item) SetOption { return kv.ReturnPrevTo(item) }

// ReturnPrev makes a deletion return the deleted items.
func ReturnPrev() DeleteOption { return kv.ReturnPrev() }

// FromRevision starts a Watch with the events of revision r.
func FromRevision(r Revision) WatchOption { return kv.FromRevision(r) }

// AfterRevision starts a Watch right after revision r, without a gap.
func AfterRevision(r Revision) WatchOption { return kv.AfterRevision(r) }

// WithPrevious makes a Watch add the previous item to every event.
func WithPrevious() WatchOption { return kv.WithPrevious() }

// OnlyPuts omits deletions from a Watch.
func OnlyPuts() WatchOption { return kv.OnlyPuts() }

// OnlyDeletes omits puts from a Watch.
func OnlyDeletes() WatchOption { return kv.OnlyDeletes() }

// WithProgress makes a Watch report its revision whenever it has delivered nothing for the given
// interval.
func WithProgress(interval time.Duration) WatchOption { return kv.WithProgress(interval) }

// WatchSnapshot yields the items that exist in r, and then every later change in r. s is a *DB or a
// *client.Client. See kv.WatchSnapshot.
func WatchSnapshot(ctx context.Context, s KV, r Range, opts ...WatchOption) iter.Seq2[Change, error] {
	return kv.WatchSnapshot(ctx, s, r, opts...)
}

// List yields the keys and groups of keys below a prefix, as in a directory. See kv.List.
func List(ctx context.Context, s KV, prefix, delimiter string, opts ...ScanOption) iter.Seq2[ListEntry, error] {
	return kv.List(ctx, s, prefix, delimiter, opts...)
}

// ClearRange is DB.ClearRange for any KV, such as the result of Sub. See kv.ClearRange.
func ClearRange(ctx context.Context, s KV, r Range) (DeleteResult, error) {
	return kv.ClearRange(ctx, s, r)
}

// Sub returns a view of s that is limited to the keys beginning with prefix. See kv.Sub.
func Sub(s KV, prefix string) KV { return kv.Sub(s, prefix) }

// SubStore is like Sub, but the view also has leases, so it can be the Store of a queue. See kv.SubStore.
func SubStore(s kv.Store, prefix string) kv.Store { return kv.SubStore(s, prefix) }

// HTTPStatus returns the status with which a web service should answer after err. See kv.HTTPStatus.
func HTTPStatus(err error) int { return kv.HTTPStatus(err) }

// Add adds delta to the number stored under key in s, and returns the sum. It is DB.Add for any KV,
// such as the result of Sub. See kv.Adder.
func Add(ctx context.Context, s KV, key string, delta int64, opts ...SetOption) (int64, error) {
	return kv.Add(ctx, s, key, delta, opts...)
}

// NewBulkWriter returns a writer that writes any number of keys to s in batches. See kv.BulkWriter.
func NewBulkWriter(ctx context.Context, s KV) *BulkWriter { return kv.NewBulkWriter(ctx, s) }

// TraceWrites returns a copy of ctx with fn attached. A DB calls fn at the end of each write that
// uses this context.
func TraceWrites(ctx context.Context, fn func(WriteTimes)) context.Context {
	return kv.TraceWrites(ctx, fn)
}

// IfMembership makes a membership change conditional on Membership.Index.
func IfMembership(index uint64) MemberOption { return kv.IfMembership(index) }

// Exists holds if the key exists.
func Exists(key string) Compare { return kv.Exists(key) }

// Absent holds if the key does not exist.
func Absent(key string) Compare { return kv.Absent(key) }

// ValueIs holds if the key exists and has this value.
func ValueIs(key string, value []byte) Compare { return kv.ValueIs(key, value) }

// RevisionIs holds if the key's ModRevision is rev. RevisionIs(key, 0) holds if the key does not
// exist.
func RevisionIs(key string, rev Revision) Compare { return kv.RevisionIs(key, rev) }

// Unchanged holds if no key in r was put or deleted after rev.
func Unchanged(r Range, rev Revision) Compare { return kv.Unchanged(r, rev) }

// SetOp stores value under key.
func SetOp(key string, value []byte) Op { return kv.SetOp(key, value) }

// AddOp adds delta to the number stored under key. OpResult.Sum is the new number.
func AddOp(key string, delta int64) Op { return kv.AddOp(key, delta) }

// GetOp reads the items in r.
func GetOp(r Range) Op { return kv.GetOp(r) }

// DeleteOp deletes the keys in r.
func DeleteOp(r Range) Op { return kv.DeleteOp(r) }

// TxnOp runs another transaction inside a transaction.
func TxnOp(t Txn) Op { return kv.TxnOp(t) }

// These are the values of LeaseKind.
const (
	LeaseKindUnknown = kv.LeaseKindUnknown
	LeaseKindGrant   = kv.LeaseKindGrant
	LeaseKindTTL     = kv.LeaseKindTTL
)

// Limits for the TTL of a lease.
const (
	MinLeaseTTL     = kv.MinLeaseTTL
	MaxLeaseTTL     = kv.MaxLeaseTTL
	MaxLongLeaseTTL = kv.MaxLongLeaseTTL
)

// WithLease attaches the key being set to a lease. The key is deleted when the lease ends.
func WithLease(id LeaseID) SetOption { return kv.WithLease(id) }

// KeepLease makes a Set leave the key attached to its current lease.
func KeepLease() SetOption { return kv.KeepLease() }

// TTL makes the key being set expire after d unless it is renewed. Downtime counts too.
func TTL(d time.Duration) SetOption { return kv.TTL(d) }

// WithLeaseID requests a specific lease ID instead of a random one.
func WithLeaseID(id LeaseID) GrantOption { return kv.WithLeaseID(id) }

// WithKeys requests the keys attached to a lease.
func WithKeys() LeaseOption { return kv.WithKeys() }
