package session

import (
	"time"

	"github.com/replkv/replkv/kv"
)

// This file defines the batches in which a remote client sends its writes. Package service decodes them.

// MaxRemoteWrites limits the number of writes in a batch, because a batch is always applied as part of a
// single log entry.
const MaxRemoteWrites = 4096

// RemoteID identifies a client's session.
type RemoteID [16]byte

// RemoteBatch is a group of writes that are applied exactly once.
type RemoteBatch struct {
	Session       RemoteID
	Seq, LowWater uint64
	Writes        []RemoteWrite
}

// RemoteWrite is one operation in a batch.
type RemoteWrite struct {
	Op       string // "Set", "Add", "Delete", "DeleteRange", "Txn", "Grant", "Revoke" or "Compact"
	Key      string // for Set, Add and Delete
	Value    []byte // for Set
	Delta    int64  // for Add
	Range    kv.Range
	Set      kv.SetOptions // for Set and Add
	Delete   kv.DeleteOptions
	Txn      kv.Txn
	Lease    kv.LeaseID    // for Grant and Revoke
	TTL      time.Duration // for Grant
	Revision kv.Revision   // for Compact
	// Refused is set if the write is invalid. The write still keeps its place in the batch, so that a
	// retry on another member returns the same results.
	Refused error
}

// RemoteResult is the result of a RemoteWrite.
type RemoteResult struct {
	kv.DeleteResult // a Set, Add or Txn fills in only the revision, and a Revoke only the number of deleted keys
	Txn             kv.TxnResult
	Sum             int64 // for Add
	Err             error
}
