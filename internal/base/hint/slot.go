package hint

import "context"

// Slot limits the values that have been read for clients, but have no space yet. Their size is known
// only once they are in memory. So a read that may find a large value first takes a slot, and the
// service releases that once it has found space for the value, or has dropped it.
//
// A Slot is the context of one call, and only that call's goroutine may use its methods.
type Slot struct {
	context.Context
	taken Semaphore // nil unless it has a slot
}

// Semaphore is a wait.Slots. This package cannot import that one, because that imports package kv.
type Semaphore interface {
	Take(ctx, limit context.Context) error
	Release()
}

type slotKey struct{}

// WithSlot returns the context for the reads of a call. The caller must call Release.
func WithSlot(ctx context.Context) *Slot { return &Slot{Context: ctx} }

// SlotOf returns nil if ctx is not from WithSlot.
func SlotOf(ctx context.Context) *Slot {
	s, _ := ctx.Value(slotKey{}).(*Slot)
	return s
}

// Value implements context.Context.
func (s *Slot) Value(key any) any {
	if key == (slotKey{}) {
		return s
	}
	return s.Context.Value(key)
}

// Take waits for one of the slots, unless s has one. It returns the cause if a context ends first.
func (s *Slot) Take(limit context.Context, slots Semaphore) error {
	if s.taken != nil {
		return nil
	}
	if err := slots.Take(s, limit); err != nil {
		return err
	}
	s.taken = slots
	return nil
}

// Release gives the slot back, if s has one.
func (s *Slot) Release() {
	if s.taken != nil {
		s.taken.Release()
		s.taken = nil
	}
}
