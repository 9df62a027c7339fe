package consensus

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// slowestLink is the speed, in bytes per second, that a leader allows for when it judges how long
// its entries have been on their way.
const slowestLink = 256 << 10

// delays measures how long this member holds up writes: by its disk, by pauses of its process, by
// its state machine, and on the leader by entries that do not reach the followers.
type delays struct {
	node *Node

	mu        sync.Mutex       // protects the fields below
	recent    [4]time.Duration // the longest delay in each of the last quarters of an election timeout; the current one is first
	lastWrite time.Duration    // how long the latest write to the log took
}

// stored records how long a write to the log has taken.
func (d *delays) stored(took time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lastWrite, d.recent[0] = took, max(d.recent[0], took)
}

// current returns the longest delay within the last election timeout.
func (d *delays) current() time.Duration {
	longest := d.node.Pending()
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, delay := range d.recent {
		longest = max(longest, delay)
	}
	return longest
}

// expected returns the delay that this member would probably cause as the leader. A slow disk stays
// slow while nothing is written to it.
func (d *delays) expected() time.Duration {
	current := d.current()
	d.mu.Lock()
	defer d.mu.Unlock()
	return max(current, d.lastWrite)
}

// run takes samples until the member stops.
func (d *delays) run() {
	n := d.node
	period := n.cfg.ElectionTimeout / time.Duration(len(d.recent))
	var committing, applying standstill
	for n.cfg.Ctx.Err() == nil {
		due := time.Now().Add(period)
		Pause(n.cfg.Ctx, nil, period)
		delay := time.Since(due)
		commit, applied := n.Raft().CommitIndex(), n.cfg.State().Index
		// Before the first command of a term, the commit index may be a no-op, which is never applied.
		delay = max(delay, applying.since(applied, applied < commit && n.cfg.State().CommandTerm == n.Raft().CurrentTerm()))
		if stuck := committing.since(commit, n.Raft().State() == raft.Leader && commit < n.Raft().LastIndex()); stuck > n.cfg.ElectionTimeout {
			sending := n.cfg.Log.BytesFrom(commit+1) * int64(len(n.Configuration().Servers)-1) // the followers share its link
			delay = max(delay, stuck-time.Duration(sending/(slowestLink/1000))*time.Millisecond)
		}
		d.mu.Lock()
		copy(d.recent[1:], d.recent[:])
		d.recent[0] = delay
		d.mu.Unlock()
	}
}

// standstill notices an index that should rise but does not.
type standstill struct {
	index uint64
	began time.Time // zero while the index need not rise
}

// since takes a sample, and returns for how long the index has been due without rising.
func (s *standstill) since(index uint64, due bool) time.Duration {
	if !due {
		s.began = time.Time{}
		return 0
	}
	if s.began.IsZero() || index != s.index {
		s.index, s.began = index, time.Now()
	}
	return time.Since(s.began)
}
