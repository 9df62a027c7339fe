package integrity

import (
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/internal/member/timeouts"
)

// This file hurries the first comparison of a new replica, whose readiness waits for it. See
// condition.FirstCheck.

// firstCheck is what the comparer knows of that comparison.
type firstCheck struct {
	asked      time.Time // when the readiness last asked for the result
	generation uint64    // of the state that the fields below are about
	over       bool
	stalled    time.Time // since when it has been condition.FirstCheckStalled
}

// of forgets what is known of another state.
func (t *firstCheck) of(generation uint64) *firstCheck {
	if generation > t.generation {
		*t = firstCheck{asked: t.asked, generation: generation}
	}
	return t
}

func (t *firstCheck) end(generation uint64) {
	if t.of(generation).generation == generation {
		t.over = true
	}
}

func (t *firstCheck) awaited(electionTimeout time.Duration) bool {
	return !t.over && time.Since(t.asked) < timeouts.CompareChains.Of(electionTimeout)
}

// advance takes in what a round of a generation has shown, and reports whether the data must be
// compared.
func (t *firstCheck) advance(generation uint64, now condition.FirstCheck, electionTimeout time.Duration) bool {
	if !t.of(generation).awaited(electionTimeout) || t.generation != generation {
		return false
	}
	if now != condition.FirstCheckStalled {
		t.stalled = time.Time{}
	} else if t.stalled.IsZero() {
		t.stalled = time.Now()
	}
	t.over = now == condition.FirstCheckDone || (now == condition.FirstCheckStalled && time.Since(t.stalled) >= timeouts.Gone.Of(electionTimeout))
	return now == condition.FirstCheckDue
}

// firstCheckDone reports whether the first check of the present state is over. If not, the comparer
// hurries for a while.
func (c *comparer) firstCheckDone() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := c.firstCheck.of(c.cfg.FSM.Generation())
	if !t.over && !t.awaited(c.cfg.ElectionTimeout) {
		c.repeats = repeats{} // an attempt may have failed while the member was catching up
		wait.Wake(c.hurry)
	}
	t.asked = time.Now()
	return t.over
}

func (c *comparer) endFirstCheck(generation uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.firstCheck.end(generation)
}
