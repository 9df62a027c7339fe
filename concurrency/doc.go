// Package concurrency provides locks and elections for processes that share a replkv store.
//
// It works with both the embedded store (*replkv.DB) and the remote client (*client.Client).
// Acquire takes a lock by its name:
//
//	lock, err := concurrency.Acquire(ctx, db, "jobs/nightly", concurrency.LockConfig{})
//	...
//	defer lock.Release(ctx)
//	... // stop when lock.Done() is closed
//
// For elections, or for several locks on one lease, use a Session, which is a lease that is kept
// alive. Every Mutex and Election belongs to a session.
//
//	s, err := concurrency.NewSession(ctx, db, 0)
//	...
//	defer s.Close(context.Background())
//	m := concurrency.NewMutex(s, "jobs/nightly")
//	err = m.Do(ctx, func(ctx context.Context, token concurrency.Token) error {
//		... // ctx ends when the lock may be lost
//	})
//
// A session can end at any time, for example because the process was suspended. Run calls a
// function again with a new session when that happens.
//
// # What a lock guarantees
//
// At any revision of the store, a lock is held by at most one session. If the holder dies, the next
// session acquires the lock when the holder's lease expires.
//
// Because a lock depends on a lease, its holder can never be certain that it still holds the lock
// when it acts. The garbage collector or a suspended machine may pause the process for longer than
// the TTL, and a request that the process has sent may arrive late. Session.Done and Lock.Done are
// closed a margin before the lease can expire, but a paused process notices this only when it
// resumes. Therefore, have the protected resource check the lock:
//
//   - If the resource is in the same store, write to it in a Txn that has IsOwner among its
//     comparisons. The write then takes effect only if the lock is held at that revision.
//   - Otherwise, send the Token with each request, and have the resource refuse any token that is
//     lower than the highest one it has seen. Each new holder has a higher token.
//
// Without either check, use a lock only to avoid duplicate work. Burrows calls such tokens
// sequencers (The Chubby lock service for loosely-coupled distributed systems, 2006, section 2.4).
// Kleppmann shows what goes wrong without them (How to do distributed locking, 2016).
//
// # Names
//
// Each session that holds a lock or is waiting for it has a key, which consists of the name, a
// slash, and the lease ID as 16 hexadecimal digits. It may have a second key that ends in ".gate".
// Other keys below the name are ignored. Do not use the same name for a lock and an election, and
// do not write these keys yourself. Tables, and the commands copy and import, leave them alone.
package concurrency
