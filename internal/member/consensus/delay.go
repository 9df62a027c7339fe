package consensus

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/flight"
	"github.com/replkv/replkv/internal/member/timeouts"
)

// slowestLink is the speed, in bytes per second, that a leader allows for when it judges how long
// its entries have been on their way.
const slowestLink = 256 << 10

// largeSend is the number of bytes from which their size may explain a delay.
const largeSend = 16 << 10

// delays measures how long this member holds up writes: by its disk, by pauses of its process, by
// waits for a processor, by its state machine, and on the leader by entries that do not reach the
// followers.
type delays struct {
	node        *Node
	slowCommits atomic.Bool // see Node.SlowCommits

	mu        sync.Mutex       // protects the fields below
	recent    [4]time.Duration // the longest delay in each of the last quarters of an election timeout; the current one is first
	lastWrite time.Duration    // how long the latest write to the log took
	sending   int64            // the bytes that the leader has been sending for longer than an election timeout, if they are many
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
	if longest > timeouts.SlowWrite.Of(d.node.cfg.ElectionTimeout) { // a write that is slow again will probably take as long as the last
		longest = max(longest, d.lastWrite)
	}
	for _, delay := range d.recent {
		longest = max(longest, delay)
	}
	return longest
}

// onTheirWay returns how many bytes the leader is sending, if they are what holds up its commits.
func (d *delays) onTheirWay() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.sending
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
	var latency commitLatency
	peaks := peakLog{log: n.cfg.Logger, long: timeouts.LongLatency.Of(n.cfg.ElectionTimeout), lasting: timeouts.LogPeak.Of(n.cfg.ElectionTimeout)}
	for {
		delay, err := n.cfg.Busy.Sample(n.cfg.Ctx, period)
		if err != nil {
			return
		}
		n.retime()
		n.log.reportStall()
		peaks.note(n.cfg.Busy.Latency())
		latency.limit = n.timeout()
		commit, applied := n.Raft().CommitIndex(), n.cfg.State.State().Index
		// Before the first command of a term, the commit index may be a no-op, which is never
		// applied.
		delay = max(delay, applying.since(applied, applied < commit && n.cfg.State.State().CommandTerm == n.Raft().CurrentTerm()))
		leads, last := n.Raft().State() == raft.Leader, n.Raft().LastIndex()
		d.slowCommits.Store(latency.slow(leads, commit, last))
		var stuck time.Duration
		var sending int64
		if since := committing.since(commit, leads && commit < last); since > n.cfg.ElectionTimeout {
			sending = n.nextToCommit(commit) * int64(len(n.Configuration().Servers)-1) // the followers share its link
			stuck = since - time.Duration(sending/(slowestLink/1000))*time.Millisecond
		}
		if sending < largeSend || max(delay, n.Pending()) > n.cfg.ElectionTimeout {
			sending = 0
		}
		d.mu.Lock()
		copy(d.recent[1:], d.recent[:])
		d.recent[0], d.sending = max(delay, stuck), sending
		d.mu.Unlock()
	}
}

// nextToCommit returns how many bytes may have to reach a follower before the commit index rises.
// The rest of a wide window does not count: it is only in use on a link that has just been fast,
// and would excuse a leader whose link has broken for much longer.
func (n *Node) nextToCommit(commit uint64) int64 {
	beyondBase := n.cfg.Log.BytesFrom(commit + 1 + entriesInFlight)
	all := n.cfg.Log.BytesFrom(commit + 1)
	return max(all-beyondBase, min(all, flight.FirstBytes))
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

// commitLatency notices entries of the leader that take long to commit. The commit index can rise
// often although each entry takes long, because several are in flight.
type commitLatency struct {
	limit   time.Duration
	waiting []appended // in order; only the first is older than the limit
	slowAt  time.Time  // when an entry was last seen to exceed the limit
}

// appended says that the log has reached an index by a time.
type appended struct {
	index uint64
	at    time.Time
}

// slow takes a sample, and reports whether an entry has recently exceeded the limit. It remembers
// that until the next entry has had the time to exceed it, too.
func (c *commitLatency) slow(leads bool, commit, last uint64) bool {
	if !leads {
		c.waiting, c.slowAt = nil, time.Time{}
		return false
	}
	c.waiting = slices.DeleteFunc(append(c.waiting, appended{last, time.Now()}), func(a appended) bool { return a.index <= commit })
	late := func(i int) bool { return i < len(c.waiting) && time.Since(c.waiting[i].at) > c.limit }
	for late(1) {
		c.waiting = c.waiting[1:]
	}
	if late(0) {
		c.slowAt = time.Now()
	}
	return time.Since(c.slowAt) < 2*c.limit
}

// SlowCommits reports whether this member leads, and its entries take longer than an election
// timeout to commit. That may be the followers' fault, so it is no reason to replace it.
func (n *Node) SlowCommits() bool { return n.delays.slowCommits.Load() }
