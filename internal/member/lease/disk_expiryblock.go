package lease

import (
	"slices"

	"github.com/replkv/replkv/internal/base/wait"
)

// hold stands for an entry with keep-alives. A member sends its next keep-alives only when it has the answer, so the leader cannot know
// which leases have been kept alive meanwhile. None of those that became due after since may end before until. Both are running times.
type hold struct{ since, until uint64 }

// longestLinger is how many milliseconds the next keep-alives get to arrive after a slow entry.
const longestLinger = 500

// hold begins a hold. release must be called when the entry has been applied, or has failed.
func (x *expirer) hold() (release func()) {
	x.mu.Lock()
	defer x.mu.Unlock()
	t := x.term
	if t == nil {
		return func() {}
	}
	since, _ := x.disk.runningTime(t.number)
	h := &hold{since: since, until: never}
	t.holds = append(t.holds, h)
	return func() {
		x.mu.Lock()
		defer x.mu.Unlock()
		now, _ := x.disk.runningTime(t.number)
		h.until = now + min(now-min(since, now), longestLinger)
		t.dropHolds(now)
		if t.held {
			wait.Wake(x.wake)
		}
	}
}

func (t *diskTerm) dropHolds(now uint64) {
	t.holds = slices.DeleteFunc(t.holds, func(h *hold) bool { return h.until <= now })
}

// oldestHold returns one that holds nothing if there is none.
func (t *diskTerm) oldestHold(now uint64) hold {
	t.dropHolds(now)
	if len(t.holds) == 0 {
		return hold{since: never}
	}
	return *t.holds[0]
}
