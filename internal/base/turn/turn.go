// Package turn has a lock that may be held while the disk is slow. Waiting for a sync.Mutex would stop the
// virtual clock of a test, and with it the holder.
package turn

// Lock is a mutual exclusion lock. Create it with New.
type Lock chan struct{}

// New returns an unlocked Lock.
func New() Lock { return make(Lock, 1) }

// Lock waits for the caller's turn.
func (l Lock) Lock() { l <- struct{}{} }

// Unlock ends the caller's turn.
func (l Lock) Unlock() { <-l }
