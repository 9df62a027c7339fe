package quota

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
)

// This file has the rule that says whether the disk has space for an operation.

// A Reservation is disk space that is set aside for operations in progress.
type Reservation struct {
	bytes   int64
	deleted int64     // the part of bytes that is for deletions
	deep    int64     // the part of deleted that is beyond the first quarter of the reserve
	waits   time.Time // when the operations first asked for space
	paused  bool      // Quota.paused counts the operations
}

// need is what an operation writes.
type need struct {
	bytes   int64
	deleted int64 // the part of bytes that is for deletions
	grows   bool  // the operation does not only delete
}

// budget compares reservations with the latest measurement of the disk. That measurement does not
// show the operations that were in progress, or that came later, and a fast writer could fill a
// small disk before the next one.
type budget struct {
	tight atomic.Bool // otherwise, nothing needs a reservation

	mu       sync.Mutex // protects the fields below
	disk     datadir.Supply
	peers    int64 // how many other members may be accepting as much as this one
	reserved int64 // these three count bytes since Open
	// released is the part of reserved whose operations have ended, and seen the part of that which
	// disk shows.
	released, seen int64
	changed        chan struct{} // closed by the next measurement; nil if no caller waits
	// deep is what deletions have taken beyond the first quarter of the reserve. It comes back once
	// the history has been compacted up to deepUntil.
	deep      int64
	deepUntil kv.Revision
	// deepInProgress is the part of deep that has not been released, so deepUntil does not cover it.
	deepInProgress int64

	limit peerLimit
}

// ample is more than a member writes between two measurements.
const ample = 2 << 30

func (b *budget) releasedSoFar() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.released
}

// measured records a measurement. released is what releasedSoFar has returned before it.
func (b *budget) measured(disk datadir.Supply, released int64, peers int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.tight.Store((disk.Total > 0 && disk.Free < disk.Reserve+ample) || b.limit.active.Load())
	b.disk = disk
	b.seen = released
	b.peers = int64(peers)
	if disk.Free-(b.reserved-b.seen) >= disk.Reserve {
		b.deep = 0
	}
	if b.changed != nil {
		close(b.changed)
		b.changed = nil
	}
}

// reserveAll reserves the needs of a batch that has waited since began, and marks the requests that
// have no space. If one of them has to wait, it reserves nothing and returns what to wait for.
// Batches that kept a part could wait for each other for ever.
func (b *budget) reserveAll(batch []Request, began time.Time, follows func() bool) (_ Reservation, retry <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	c := Reservation{waits: began}
	for r := range pending(batch) {
		retry, r.refused = b.tryLocked(&c, r.need, follows)
		if retry != nil {
			b.reserved -= c.bytes
			b.limit.recent[0] -= c.deleted
			b.deep -= c.deep
			b.deepInProgress -= c.deep
			return Reservation{}, retry
		}
	}
	return c, nil
}

// tryLocked adds n to c, refuses it, or returns what to wait for.
func (b *budget) tryLocked(c *Reservation, n need, follows func() bool) (retry <-chan struct{}, err error) {
	if n.bytes == 0 {
		return nil, nil
	}
	if b.peersRefuseLocked(c, n, time.Now()) {
		return nil, errNoSpaceToDelete
	}
	switch ok, retry := b.reserveLocked(c, n); {
	case ok || retry != nil:
		return retry, nil
	case !n.grows:
		return nil, errNoSpaceToDelete
	case !follows():
		return nil, errNoSpaceToWrite
	}
	_, retry = b.reserveBeyondLocked(c, n) // the leader and a majority may have space
	return retry, nil
}

// reserveLocked adds n to c if it fits. If it does not, but might after the next measurement, it
// returns a channel that is closed then.
func (b *budget) reserveLocked(c *Reservation, n need) (ok bool, retry <-chan struct{}) {
	fits, deep := b.fits(b.disk.Free-c.bytes-(1+b.peers)*(b.reserved-b.seen-c.bytes), n.bytes, !n.grows)
	onPeers, onPeersLater := b.limit.fits(c, n)
	if fits && onPeers {
		b.addLocked(c, n)
		if deep {
			c.deep += n.bytes
			b.deep += n.bytes
			b.deepInProgress += n.bytes
		}
		return true, nil
	}
	if later, _ := b.fits(b.disk.Free-c.bytes, n.bytes, !n.grows); !later || !onPeersLater {
		return false, nil
	}
	return false, b.nextMeasurementLocked()
}

// reserveBeyondLocked is like reserveLocked, for a write that only the leader may refuse. It limits
// how much is in progress until the leader's answer is known.
func (b *budget) reserveBeyondLocked(c *Reservation, n need) (ok bool, retry <-chan struct{}) {
	if onPeers, _ := b.limit.fits(c, n); !onPeers || b.reserved-b.released-c.bytes > disk.Step(b.disk.Total) {
		return false, b.nextMeasurementLocked()
	}
	b.addLocked(c, n)
	return true, nil
}

func (b *budget) addLocked(c *Reservation, n need) {
	b.reserved, c.bytes = b.reserved+n.bytes, c.bytes+n.bytes
	b.limit.recent[0], c.deleted = b.limit.recent[0]+n.deleted, c.deleted+n.deleted
}

func (b *budget) nextMeasurementLocked() <-chan struct{} {
	if b.changed == nil {
		b.changed = make(chan struct{})
	}
	return b.changed
}

// outdated reports whether a new measurement could help a caller that waits.
func (b *budget) outdated() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.changed != nil && b.released > b.seen
}

// fits applies the rule. A write must begin above the reserve, and any operation may end in its
// first quarter. Beyond that, deletions may take half of what is left, because freeing their space
// takes copies. The half does not depend on the reserve, since other programs may have taken most
// of that.
func (b *budget) fits(free, bytes int64, deletes bool) (fits, deep bool) {
	switch reserve := b.disk.Reserve; {
	case b.disk.Total == 0: // the size is unknown, and only the peers' limit applies
		return true, false
	case free-bytes >= reserve-reserve/4:
		return deletes || free >= reserve, false
	case deletes:
		return b.deep+bytes <= free-bytes-disk.LastMargin/2, true
	}
	return false, false
}

// release ends a reservation. The state has reached revision by then.
func (b *budget) release(c Reservation, revision kv.Revision) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.released += c.bytes
	if c.deep > 0 {
		b.deepInProgress -= c.deep
		b.deepUntil = max(b.deepUntil, revision)
	}
}

// reclaimed is called when the collector has freed what it can of the history up to compacted.
func (b *budget) reclaimed(compacted kv.Revision) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if compacted >= b.deepUntil {
		b.deep = min(b.deep, b.deepInProgress)
	}
}
