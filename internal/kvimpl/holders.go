package kvimpl

import (
	"sync"
	"time"

	"github.com/replkv/replkv/kv"
)

// This file lets the runs of an Update share holders. A holder is a temporary key that keeps a new
// lease until the commit attaches other keys to it; see kv/indexttl.go. With new holders in each run,
// an Update that scans them would conflict with itself for ever.

// holder is a temporary key that an Update has created.
type holder struct {
	kind    string
	ttl     time.Duration
	end     time.Time
	item    kv.Item
	release func()
	run     kv.Snapshot // of the latest run that has borrowed it
}

// holders belong to one Update.
type holders struct {
	all     []*holder
	retired int // the first ones, which are not lent again
}

// endSlack is by how much the ends that two runs calculate from one deadline may differ.
const endSlack = 100 * time.Millisecond

// LendHolder returns a holder of this kind that the run has not borrowed yet. If earlier runs have left
// none, it calls create with the Update's store. The run must delete the holder's key. create also
// returns a function that releases the holder, even after an error. Update calls that function unless it
// knows that such a run has committed.
//
// The holder's TTL may be longer than ttl, if no more than ttl is left of it. So runs that calculate
// their TTL from one deadline share a holder.
func (o owned) LendHolder(kind string, ttl time.Duration, create func(kv.KV) (kv.Item, func(), error)) (kv.Item, error) {
	for _, h := range o.holders.all[o.holders.retired:] {
		if h.kind == kind && h.run != o.Snapshot && h.ttl >= ttl && time.Until(h.end) <= ttl+endSlack {
			h.run = o.Snapshot
			return h.item, nil
		}
	}
	end := time.Now().Add(ttl)
	item, release, err := create(o.owner)
	if err != nil {
		release()
		return item, err
	}
	o.holders.all = append(o.holders.all, &holder{
		kind:    kind,
		ttl:     ttl,
		end:     end,
		item:    item,
		release: release,
		run:     o.Snapshot,
	})
	return item, nil
}

// retire stops lending the holders, because their leases may have ended. It reports whether another run
// may help. That is so only once, because the lease that has ended may be the caller's own.
func (hs *holders) retire() bool {
	if hs.retired > 0 {
		return false
	}
	hs.retired = len(hs.all)
	return hs.retired > 0
}

// release releases the holders that the run with the snapshot committed has not borrowed. It does so
// concurrently, because each release may wait.
func (hs *holders) release(committed kv.Snapshot) {
	if hs.all == nil { // saves an allocation
		return
	}
	var releases sync.WaitGroup
	for _, h := range hs.all {
		if h.run != committed {
			releases.Go(h.release)
		}
	}
	releases.Wait()
}
