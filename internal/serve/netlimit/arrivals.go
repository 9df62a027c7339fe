package netlimit

import "sync"

// gRPC drops some requests without reporting their size: those that are too large, canceled, for an
// unknown method, or never received by their handler. This file keeps them from adding up. A call
// is receiving while gRPC may hold its requests, and gRPC cannot hold bytes that arrived before the
// oldest such call began.
//
// gRPC keeps accepting the requests of a call until it has written the call's status. So a write in
// progress counts like a receiving call, and nothing is forgotten while a stream's status may wait
// behind unread responses.

// arrivals divides a connection's time into periods, and keeps the last two. A period lasts for at
// least relieveEvery, and until no call of the period before it is receiving. The bytes of that
// earlier period still count, because gRPC reports a call a moment after its first bytes arrive.
type arrivals struct {
	mu      sync.Mutex // protects the fields below
	current int        // the index of the current period in calls and bytes
	began   int64      // when the current period began
	calls   [2]int     // receiving calls, by the period in which they began
	bytes   [2]int64
}

// begin counts a receiving call. It returns the argument for end.
func (a *arrivals) begin() (period int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.calls[a.current]++
	return a.current
}

func (a *arrivals) end(period int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.calls[period]--
}

func (a *arrivals) add(bytes int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.bytes[a.current] += bytes
}

// advance begins the next period if it is time. It then returns the most bytes that gRPC can hold.
func (a *arrivals) advance(now int64) (largestPart int64, advanced bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	earlier := 1 - a.current
	if now-a.began < int64(relieveEvery) || a.calls[earlier] > 0 {
		return 0, false
	}
	largestPart = a.bytes[earlier] + a.bytes[a.current]
	a.bytes[earlier] = 0
	a.current = earlier
	a.began = now
	return largestPart, true
}

// forgetDropped subtracts the bytes that are too old to belong to a receiving call.
func (c *conn) forgetDropped(now int64) {
	if c.ending.Load() {
		if c.unread.size() > 0 {
			return
		}
		c.ending.Store(false)
	}
	counted := c.unfinished.size() // first, so that bytes that arrive from now on stay
	if largestPart, advanced := c.arrivals.advance(now); advanced && counted > largestPart {
		c.finished(counted - largestPart)
	}
}
