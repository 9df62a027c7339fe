package quota

import (
	"cmp"
	"math"
	"sort"
	"sync"

	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/raftlog"
)

// This file lets a leader keep the entries that a follower has missed, so that the follower does
// not need the whole state. They only borrow their disk space: each measurement of the disk first
// deletes those that do not fit or that no follower needs.

const (
	// The missed entries take at most 1/missedShare of the state's size, and maxMissedBytes.
	// Applying an entry costs several times as much as copying its bytes in a snapshot.
	missedShare    = 4
	maxMissedBytes = 1 << 30
	// stateBytesPerEntry limits their number. A round trip carries 512 entries or about 4 MiB of a
	// snapshot, so with more entries, a distant follower would be faster with the snapshot.
	stateBytesPerEntry = 8 << 10
)

// missedLog is the part of the log that snapshots have left for followers.
type missedLog struct {
	mu sync.Mutex // protects the fields below, and is held while entries are deleted
	// The entries from begin to before end exist only for followers. The state holds them durably.
	begin, end uint64
	pin        *raftlog.Pin // nil unless a snapshot is being taken
	freeBytes  int64        // the latest result of spaceForMissed
	// A follower that has not answered in term has no entry after silentAt.
	term, silentAt uint64
}

// spaceForMissed returns how many bytes of missed entries a disk may hold. They must be gone before
// the largest operation lacks space, and before the archive has to give up its part of the log.
func spaceForMissed(r datadir.Space) int64 {
	spare := r.Free - r.Reserve
	switch {
	case r.Inodes.Free < 2*r.Inodes.Reserve:
		return 0
	case r.Total == 0: // the size is unknown
		return maxMissedBytes
	case spare < max(r.Reserve/2, largestDeletion):
		return 0
	}
	return min(spare/2, maxMissedBytes)
}

// KeepMissed calls snapshot, and keeps it from deleting the entries that followers have missed. It
// must not be called concurrently.
func (q *Quota) KeepMissed(snapshot func() error) error {
	if q.cfg.MissedEntries == 0 {
		return snapshot()
	}
	end := q.usualStart()
	q.pinMissed()
	err := snapshot()

	m := &q.missed
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.pin == nil {
		return err
	}
	m.pin.Release()
	m.pin = nil
	if err == nil {
		m.end = end
	}
	return err
}

// usualStart returns where the log would begin after a snapshot if no follower were behind.
func (q *Quota) usualStart() uint64 {
	byBytes := q.tailStart(q.step.Load(), math.MaxUint64)
	byEntries := q.tailStart(math.MaxInt64, q.cfg.Node.Raft().ReloadableConfig().TrailingLogs)
	return min(q.cfg.Dir.State.State().Index, byBytes, byEntries)
}

func (q *Quota) pinMissed() {
	m := &q.missed
	m.mu.Lock()
	defer m.mu.Unlock()
	oldest := q.oldestMissedLocked()
	q.dropMissedLocked(oldest)
	if oldest != noneMissed {
		m.begin = oldest
		m.pin, _ = q.cfg.Dir.Log.Pin(oldest) // if the entries are gone, the follower gets a snapshot
	}
}

// fitMissed deletes the missed entries that are of no use or exceed a limit, given a measurement of
// the disk. It reports whether that may have freed space.
func (q *Quota) fitMissed(r datadir.Space) bool {
	m := &q.missed
	m.mu.Lock()
	defer m.mu.Unlock()
	m.freeBytes = spaceForMissed(r)
	if m.begin >= m.end && m.pin == nil {
		return false
	}
	oldest := q.oldestMissedLocked()
	if m.pin != nil {
		m.pin.Advance(oldest)
	}
	return q.dropMissedLocked(oldest)
}

// noneMissed is above every index.
const noneMissed = math.MaxUint64

// oldestMissedLocked returns the oldest entry that a follower needs, among the followers that can
// catch up within the limits. That is the follower's last entry, because raft reads its term.
func (q *Quota) oldestMissedLocked() uint64 {
	m := &q.missed
	self, _, leads := q.cfg.Node.Leader()
	if !leads || m.freeBytes == 0 {
		return noneMissed
	}
	first, err := q.cfg.Dir.Log.FirstIndex()
	if err != nil {
		return noneMissed
	}
	if r := q.cfg.Node.Raft(); m.term != r.CurrentTerm() {
		m.term, m.silentAt = r.CurrentTerm(), r.LastIndex()
	}
	state := q.cfg.Dir.StateBytes()
	entries := min(q.cfg.MissedEntries, uint64(state/stateBytesPerEntry))
	limit := max(first, q.tailStart(min(m.freeBytes, state/missedShare), entries))
	oldest := uint64(noneMissed)
	for _, s := range q.cfg.Node.Configuration().Servers {
		// A follower whose position is unknown gets all that the limits allow, until that cannot be enough.
		last := cmp.Or(q.cfg.Peer(string(s.ID)).Matched, min(limit, m.silentAt))
		if string(s.ID) != self && last >= limit {
			oldest = min(oldest, last)
		}
	}
	return oldest
}

// tailStart returns the lowest index from which on the log has at most so many bytes and entries.
func (q *Quota) tailStart(bytes int64, entries uint64) uint64 {
	last := q.cfg.Node.Raft().LastIndex()
	fit := sort.Search(int(min(last, entries, math.MaxInt32)), func(i int) bool {
		return q.cfg.Dir.Log.BytesFrom(last-uint64(i)) > bytes
	})
	return last + 1 - uint64(fit)
}

// dropMissedLocked deletes the missed entries before keep, and reports whether there were any. It
// deletes a few files at a time, because appends wait while the log deletes files.
func (q *Quota) dropMissedLocked(keep uint64) bool {
	m := &q.missed
	keep = min(keep, m.end)
	if m.begin >= keep {
		return false
	}
	durable := func() (uint64, error) { return m.end, nil }
	var err error
	for left := q.cfg.Dir.Log.BytesFrom(m.begin); m.begin < keep && err == nil; {
		left -= 2 * disk.LargestStep
		m.begin = keep
		if left > 0 {
			m.begin = min(keep, q.tailStart(left, math.MaxUint64))
		}
		err = q.cfg.Node.TrimLog(m.begin, q.step.Load(), durable)
	}
	return err == nil // a log that has failed stops the member
}
