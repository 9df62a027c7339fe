package transfer

import (
	"sync"
	"time"
)

// Demand tells background work whether callers are using a member.
type Demand struct {
	Calls func() uint64 // a counter that rises with the reads and writes
	// Waiting, if set, reports whether a write is in progress. It may take longer than quietTime.
	Waiting func() bool

	mu   sync.Mutex // protects the fields below
	seen uint64     // the latest result of Calls
	at   time.Time  // when a call was last noticed
}

// quietTime is how long a member must have had no call to be idle. Only a call that ends such a
// pause meets background work at full speed. From 50 calls per second on, those are fewer than 1%,
// even if calls arrive at random.
const quietTime = 100 * time.Millisecond

// Idle reports whether there has been no call for quietTime. It dates a call by when it notices it.
func (d *Demand) Idle() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	if n := d.Calls(); n != d.seen || (d.Waiting != nil && d.Waiting()) {
		d.seen, d.at = n, now
	}
	return now.Sub(d.at) >= quietTime
}
