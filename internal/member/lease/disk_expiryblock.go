package lease

import (
	"slices"

	"github.com/replkv/replkv/internal/base/wait"
)

// expiryBlock delays expiry while an entry with keep-alives is being committed. A member sends its
// next keep-alives only when it has the answer, so the leader cannot know which leases their
// callers are keeping alive. No lease that became due after since may end before until. Both
// fields are running times.
type expiryBlock struct{ since, until uint64 }

// maxLinger is how many milliseconds the next keep-alives get to arrive after a slow entry.
const maxLinger = 500

// blockExpiry begins an expiryBlock. The caller must call release when the entry has been applied,
// or has failed.
func (x *expirer) blockExpiry() (release func()) {
	x.mu.Lock()
	defer x.mu.Unlock()
	t := x.term
	if t == nil {
		return func() {}
	}
	since, _ := x.disk.runningTime(t.number)
	b := &expiryBlock{since: since, until: never}
	t.blocks = append(t.blocks, b)
	return func() {
		x.mu.Lock()
		defer x.mu.Unlock()
		now, _ := x.disk.runningTime(t.number)
		b.until = now + min(now-min(since, now), maxLinger)
		t.pruneExpiryBlocks(now)
		if t.blocked {
			wait.Wake(x.wake)
		}
	}
}

func (t *diskTerm) pruneExpiryBlocks(now uint64) {
	t.blocks = slices.DeleteFunc(t.blocks, func(b *expiryBlock) bool { return b.until <= now })
}

// oldestExpiryBlock returns a block that delays no lease if the term has no blocks.
func (t *diskTerm) oldestExpiryBlock(now uint64) expiryBlock {
	t.pruneExpiryBlocks(now)
	if len(t.blocks) == 0 {
		return expiryBlock{since: never}
	}
	return *t.blocks[0]
}
