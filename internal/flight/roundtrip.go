package flight

import (
	"sync"
	"time"
)

// A period of samples lasts until it has both periodSamples and periodLength.
const (
	periodSamples = 4
	periodLength  = time.Second
)

// RoundTrip estimates the network's round trip to one member, from requests that need no disk. It is
// the shortest of the recent ones, because the others have also waited for a processor or in a queue.
// The zero value is ready to use, and it is safe for concurrent use.
type RoundTrip struct {
	mu              sync.Mutex    // guards the fields below
	least, shortest time.Duration // in the current period; in that one and the one before
	samples         int           // in the current period
	began           time.Time     // of the current period; zero before the first sample
}

// Note records how long a request has taken.
func (r *RoundTrip) Note(took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch now := time.Now(); {
	case r.began.IsZero():
		r.least, r.shortest, r.began = took, took, now
	case r.samples >= periodSamples && now.Sub(r.began) >= periodLength:
		r.least, r.shortest, r.samples, r.began = took, r.least, 0, now
	}
	r.samples++
	r.least, r.shortest = min(r.least, took), min(r.shortest, took)
}

// Get returns the estimate, or 0 before the first sample.
func (r *RoundTrip) Get() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.shortest
}
