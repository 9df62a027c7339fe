package wait

// Lock is a mutual exclusion lock that may be held while the disk is slow. Waiting for a sync.Mutex
// would stop the virtual clock of a test, and with it the holder. Create it with NewLock. To wait
// for it in a select statement, send to it.
type Lock chan struct{}

// NewLock returns an unlocked Lock.
func NewLock() Lock { return make(Lock, 1) }

// Lock waits for the caller's turn.
func (l Lock) Lock() { l <- struct{}{} }

// Unlock ends the caller's turn.
func (l Lock) Unlock() { <-l }
