// Package shape measures a store on the kinds of work that users bring: queues, counters, watches,
// large values, and stores that have grown old. cmd/replkv and cmd/etcd implement
// its interfaces, and command shapes runs both in turns.
package shape

import (
	"context"

	"github.com/replkv/replkv/bench/system"
)

// Open starts a member for each peer, or starts them again, and waits until they are ready.
type Open func(peers []*system.Peer) (Cluster, error)

// A Cluster consists of members in this process.
type Cluster interface {
	Stores() []Store // the first is the leader
	Close() error
}

// A Store is a member, which is called without a network. All reads are linearizable.
type Store interface {
	system.KV
	// Write sets keys in one transaction, and deletes those whose value is nil.
	Write(ctx context.Context, keys []string, values [][]byte) error
	// DeleteRange deletes the keys from from up to to in one operation.
	DeleteRange(ctx context.Context, from, to string) error
	// Update replaces the value of an existing key in an optimistic transaction.
	Update(ctx context.Context, key string, fn func(old []byte) []byte) error
	// First reads the first or the last item with a prefix, and returns its key, or "".
	First(ctx context.Context, prefix string, reverse bool) (string, error)
	// SetAndFirst is a Set and a First in one transaction.
	SetAndFirst(ctx context.Context, key string, value []byte, prefix string) (string, error)
	Count(ctx context.Context, prefix string) (int64, error)
	// Watch calls fn with the value of each event with a prefix after a revision, until it returns
	// false.
	Watch(ctx context.Context, prefix string, after int64, fn func(value []byte) bool) error
	// Mutex opens a session. cycle takes and releases a lock, whose keys begin with name and a
	// slash.
	Mutex(ctx context.Context, name string) (cycle func(context.Context) error, end func() error, err error)
	Revision(ctx context.Context) (int64, error)
	// Compact discards the history before a revision.
	Compact(ctx context.Context, rev int64) error
}

// An Adder is a Store with an atomic add on decimal values.
type Adder interface {
	Add(ctx context.Context, key string, delta int64) error
}
