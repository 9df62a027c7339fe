package engine

import (
	"errors"
	"sync"
	"time"
)

// Uncompacted returns the size of level 0 and of the memtables. One compaction may have to copy all
// of that before it frees anything.
func (e *Engine) Uncompacted() int64 { return e.level0.Load() + e.Unflushed() }

// Working reports whether Pebble is flushing or compacting. Unlike Busy, it does not block, and it
// stays true between two jobs, and until a failed one is retried.
func (e *Engine) Working() bool { return e.jobs.active() }

// gapBetweenJobs is how long Pebble may take to begin the next flush or compaction.
const gapBetweenJobs = 10 * time.Millisecond

// jobs tracks Pebble's flushes and compactions.
type jobs struct {
	mu      sync.Mutex // protects the fields below
	running int
	nextBy  time.Time // if no job begins by then, Pebble rests
}

func (j *jobs) began() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.running++
}

func (j *jobs) ended(err error) {
	nextBy := time.Now().Add(gapBetweenJobs)
	if errors.Is(err, ErrNoSpace) {
		nextBy = nextBy.Add(RetryPause)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.running--
	if nextBy.After(j.nextBy) {
		j.nextBy = nextBy
	}
}

func (j *jobs) active() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.running > 0 || time.Now().Before(j.nextBy)
}
