package store

// This file limits how many long read-only transactions run at a time. Each one that computes makes
// all other goroutines wait longer for a processor, and a few dozen would make the leader too slow
// to keep its office. A member has its own slots, because its callers can give up; see
// wait.OffloadLong.

// longReadKeys is how many keys a transaction may find in its ranges before it needs a slot.
const longReadKeys = 2000

// longReadSlot is one transaction's hold on a slot of the semaphore. If that is nil, there is no
// limit.
type longReadSlot struct {
	of    chan struct{}
	taken bool
}

// take waits for a slot, unless the transaction has one. The holders wait for nothing but the disk.
func (s *longReadSlot) take() {
	if s.of != nil && !s.taken {
		s.of <- struct{}{}
		s.taken = true
	}
}

func (s *longReadSlot) release() {
	if s.taken {
		<-s.of
	}
}
