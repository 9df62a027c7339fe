package metrics

import (
	"context"
	"sync"
	"time"

	"github.com/replkv/replkv/queue"
)

const (
	countPause   = 30 * time.Second // from the end of a count to the start of the next
	countTimeout = time.Minute
	maxCountAge  = 3 * time.Minute // from the start of a count until no scrape gets its result
)

// queueCounts has the figures of a queue whose cost grows with its jobs.
type queueCounts struct {
	queue.Counts
	groupAge time.Duration
	groupErr error // the caller may be allowed to count, but not to read pauses
}

// countCache shares the counts of a queue between scrapes, and runs one count at a time. A count
// has its own goroutine, so that a queue can be counted even if that takes longer than a scrape.
type countCache struct {
	count func(context.Context) (queueCounts, error)

	mu      sync.Mutex
	running *runningCount // nil if there is none
	next    time.Time     // when the next count may start
	counts  queueCounts
	expires time.Time // zero if there are no counts
}

type runningCount struct {
	cancel context.CancelFunc
	done   chan struct{}
}

// get returns recent counts, or false if there are none. If a count is due or running, get waits
// for that count until ctx is done.
func (c *countCache) get(ctx context.Context) (queueCounts, bool) {
	if running := c.startIfDue(); running != nil {
		select {
		case <-running.done:
		case <-ctx.Done():
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.counts, time.Now().Before(c.expires)
}

// startIfDue returns the count that is running, or nil if the cached result is recent.
func (c *countCache) startIfDue() *runningCount {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running == nil && !time.Now().Before(c.next) {
		ctx, cancel := context.WithTimeout(context.Background(), countTimeout)
		c.running = &runningCount{cancel, make(chan struct{})}
		go c.run(ctx, c.running)
	}
	return c.running
}

func (c *countCache) run(ctx context.Context, self *runningCount) {
	defer close(self.done)
	defer self.cancel()
	began := time.Now()
	counts, err := c.count(ctx)

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running != self { // drop has canceled this count
		return
	}
	c.running = nil
	if err != nil {
		// The pause follows the cost, so that counts that time out do not occupy a processor.
		c.next = time.Now().Add(time.Since(began))
		c.expires = time.Time{}
		return
	}
	c.counts = counts
	c.next = time.Now().Add(countPause)
	c.expires = began.Add(maxCountAge)
}

// drop discards the counts and cancels a running count, so that the next get counts again.
func (c *countCache) drop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running != nil {
		c.running.cancel()
		c.running = nil
	}
	c.next, c.expires = time.Time{}, time.Time{}
}
