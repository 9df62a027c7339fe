package session

import (
	"time"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
)

// This file defines the batches in which a remote client sends its writes. Package service decodes them.

// MaxRemoteWrites limits the number of writes in a batch, because a batch is always applied as part of a
// single log entry.
const MaxRemoteWrites = 4096

// RemoteID identifies a client's session.
type RemoteID [16]byte

// RemoteBatch is a group of writes that are applied exactly once. An RPC with a single write is a batch of one, which has
// no session and no number.
type RemoteBatch struct {
	Session       RemoteID
	Seq, LowWater uint64
	Writes        []RemoteWrite
}

// Single reports whether the batch stands for an RPC with a single write.
func (b *RemoteBatch) Single() bool { return b.Seq == 0 }

// RemoteWrite is one operation in a batch.
type RemoteWrite struct {
	Kind      command.Kind // 0 if the request has no operation
	Key       string       // for Set, Add and Delete
	Value     []byte       // for Set
	Delta     int64        // for Add
	Range     kv.Range
	Set       kv.SetOptions // for Set and Add
	Delete    kv.DeleteOptions
	Txn       kv.Txn
	Lease     kv.LeaseID    // for Grant, Recreate and Revoke
	TTL       time.Duration // for Grant and Recreate
	Remaining time.Duration // for Recreate
	// Refused is set if the write is invalid. The write still keeps its place in the batch, so that a
	// retry on another member returns the same results.
	Refused error
}

// Name returns the name of the call, for errors and for Authorize.
func (w *RemoteWrite) Name() string {
	switch w.Kind {
	case 0:
		return "Write"
	case command.Recreate: // an application's rule for Grant must cover it
		return command.Grant.String()
	}
	return w.Kind.String()
}

// RemoteResult is the result of a RemoteWrite.
type RemoteResult struct {
	kv.DeleteResult // a Set, Add or Txn fills in only the revision, and a Revoke only the number of deleted keys
	Txn             kv.TxnResult
	Sum             int64 // for Add
	Err             error
}
