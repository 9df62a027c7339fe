package flight

import (
	"slices"
	"sync"
	"time"
)

// A period of samples lasts until it has both periodSamples and periodLength.
const (
	periodSamples = 4
	periodLength  = time.Second
)

// RoundTrip estimates the network's round trip to one member, from requests that need no disk. The
// shortest of the recent ones come closest, because the others have also waited for a processor or
// in a queue. The zero value is ready to use, and it is safe for concurrent use.
//
// The estimate does not use the latency of writes, because that would make a slow disk look like a
// long link.
type RoundTrip struct {
	mu                sync.Mutex // guards the fields below
	current, previous period
}

type period struct {
	began    time.Time
	samples  int
	shortest []time.Duration // at most two, in ascending order
}

// Note records how long a request has taken.
func (r *RoundTrip) Note(took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := &r.current
	if now := time.Now(); p.samples == 0 || (p.samples >= periodSamples && now.Sub(p.began) >= periodLength) {
		r.previous, *p = *p, period{began: now}
	}
	p.samples++
	p.shortest = twoShortest(append(p.shortest, took))
}

func twoShortest(all []time.Duration) []time.Duration {
	slices.Sort(all)
	return all[:min(len(all), 2)]
}

// Get returns the estimate, or 0 before the second sample. It is as far below the shortest sample
// as the next one is above. On a busy machine all samples are long, but unlike on a long link, they
// differ.
func (r *RoundTrip) Get() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	var both [4]time.Duration
	s := twoShortest(append(append(both[:0], r.current.shortest...), r.previous.shortest...))
	if len(s) < 2 {
		return 0
	}
	return max(0, 2*s[0]-s[1])
}
