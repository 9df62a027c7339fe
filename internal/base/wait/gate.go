package wait

import "sync"

// This file counts the calls that are using an engine, so that the engine can be closed safely.

// Gate counts the calls that are using an engine, so that it is not closed until they have
// returned. Pebble panics if it is used after Close, and bolt unmaps its memory immediately.
type Gate struct {
	mu struct { // protects the fields below; held only for a few instructions
		sync.Mutex
		closed bool
		inside int
	}
	idle chan struct{} // closed once the gate is closed and no calls remain
}

// NewGate returns an open gate.
func NewGate() *Gate { return &Gate{idle: make(chan struct{})} }

// Enter reports whether the gate is open. If it returns true, the caller must call Leave.
func (g *Gate) Enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.mu.closed {
		return false
	}
	g.mu.inside++
	return true
}

// Leave ends a call that was admitted by Enter.
func (g *Gate) Leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.mu.inside--
	g.signalLocked()
}

// Close makes Enter return false from now on. It must be called only once.
func (g *Gate) Close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.mu.closed = true
	g.signalLocked()
}

func (g *Gate) signalLocked() {
	if g.mu.closed && g.mu.inside == 0 {
		close(g.idle)
	}
}

// Idle returns a channel that is closed once the gate is closed and no calls remain.
func (g *Gate) Idle() <-chan struct{} { return g.idle }
