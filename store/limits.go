package store

import (
	"fmt"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
)

// limits restricts how much work apply does. The limits are part of the format, because members
// with different limits would arrive at different results. Only tests change them.
type limits struct {
	rangeKeys     uint64 // keys that a DeleteRange may delete, or a transaction may look at in ranges
	rangeBytes    uint64 // total size of these keys, and of their values if they are returned
	responseBytes uint64 // total size of the keys and values that a transaction may return
	deadKeys      uint64 // deleted keys that have not been compacted yet and that an operation may skip in ranges; up to format 1
	changes       uint64 // changes that a transaction may read to check whether a range is unchanged
	txnRead       int    // bytes that a transaction may read, as in work.read; from format 4
	batch         work   // for all operations in a batch together
	leaseKeys     uint64 // keys attached to a lease, which a revoke deletes at a single revision; up to format 1
	leaseBytes    uint64 // total size of these keys; up to format 1
	leaseKeys2    uint64 // these two replace them in format 2
	leaseBytes2   uint64
	leases        int
	sessions      int // maximum number of remote clients that have a session
}

// perLease returns how many keys a lease may have, and their total size.
func (l *limits) perLease(format kv.Format) (keys, bytes uint64) {
	if format < command.Format2 {
		return l.leaseKeys, l.leaseBytes
	}
	return l.leaseKeys2, l.leaseBytes2
}

// granted returns the number of leases at which a Grant fails, from format 4 on.
func (l *limits) granted() int { return l.leases + l.leases/16 }

// work measures the cost of operations, apart from their own size. A batch that reaches the limit
// takes a fraction of a second, and its response fits into a message.
type work struct {
	// keys is the number of keys looked at in ranges, including some deleted ones; see liveKeys.
	keys  int
	bytes int // total size of the returned data
	// read is the total size of the values that were read and of the keys that were looked at in ranges, even if
	// they came from a cache, or the operation was refused. It is 0 below format 4.
	read int
}

// These sizes are part of the format.
const (
	// keyCost is what a key in a range adds to work.read, besides its length.
	keyCost = 32
	// maxChangesCost is the most that the changes that a transaction examines add to work.read.
	maxChangesCost = 2 << 20
)

// MaxLeases is the maximum number of leases in an import. Below format 5, it also limits keys with a TTL.
const MaxLeases = 1 << 20

// MaxGrantedLeases is the maximum number of leases from Grant. A million of them take up 40 MB of memory
// on each member, and 75 MB on the leader.
const MaxGrantedLeases = MaxLeases + MaxLeases/16

// MaxSessions is the maximum number of remote clients that have a session.
const MaxSessions = 10_000

// Limits for a single operation, and for a single lease in format 1. In format 2, a lease may have as
// many keys as one operation may delete.
const (
	MaxRangeBytes    = command.LimitRangeBytes
	MaxLeaseKeys     = 10_000
	MaxLeaseKeyBytes = 2 << 20

	maxRangeKeys     = command.LimitRangeKeys
	maxResponseBytes = command.LimitResponseBytes
	maxTxnRead       = command.LimitReadBytes
)

// ErrTxnTooLarge matches the error of a transaction that exceeds one of apply's limits.
var ErrTxnTooLarge = fmt.Errorf("%w: a transaction may scan at most %d keys or %d bytes of keys, read at most %d bytes including the values that it compares (from format 4), return at most %d bytes in several items, and attach at most %d keys or %d bytes of keys to one lease (in format 1, %d and %d)",
	kv.ErrTooLarge, maxRangeKeys, MaxRangeBytes, maxTxnRead, maxResponseBytes, command.MaxLeaseKeys2, command.MaxLeaseKeyBytes2, MaxLeaseKeys, MaxLeaseKeyBytes)

func exceeded(limit command.TxnLimits) error {
	return command.LimitError{Limits: limit, Err: ErrTxnTooLarge}
}

var formatLimits = limits{rangeKeys: maxRangeKeys, rangeBytes: MaxRangeBytes, responseBytes: maxResponseBytes, deadKeys: command.LimitDeadKeys, changes: 20_000,
	txnRead: maxTxnRead, batch: work{keys: 100_000, bytes: 3 << 20, read: 16 << 20},
	leaseKeys: MaxLeaseKeys, leaseBytes: MaxLeaseKeyBytes, leaseKeys2: command.MaxLeaseKeys2, leaseBytes2: command.MaxLeaseKeyBytes2, leases: MaxLeases, sessions: MaxSessions}
