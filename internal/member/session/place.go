package session

// A Place makes an operation count as accepted before it is ready: Close does not refuse it, and
// Drain waits for it. The zero Place has no effect.
type Place struct{ of *Writer }

// Hold returns a place, which must be released. After Close, it returns the zero Place.
func (w *Writer) Hold() Place {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return Place{}
	}
	w.places++
	return Place{w}
}

// Release ends the place, once its operation has a result or has been refused.
func (p Place) Release() {
	if p.of == nil {
		return
	}
	p.of.mu.Lock()
	defer p.of.mu.Unlock()
	p.of.places--
}
