package store

import "github.com/replkv/replkv/kv"

// An Observer is told what Apply has done, on Apply's goroutine. Its functions must not block, and
// must call no method of the store except State. Each may be nil.
type Observer struct {
	// Members is called after the members have changed. It should arrange for this change to be made
	// durable soon.
	Members func()
	// Lease is called for each lease that has changed or ended, before readers can see the change.
	Lease func()
	// Txn is called for each transaction. member is the member that sent it, or "" for a remote
	// client. rev is the revision after the transaction, which reads may not see yet.
	Txn func(txn *kv.Txn, succeeded bool, member string, rev kv.Revision)
}

// Observe sets the store's Observer. Call it before raft applies entries.
func (s *Store) Observe(o Observer) { s.observer = o }
