package client

import (
	"hash/maphash"
	"slices"
	"sync"
	"time"

	"github.com/replkv/replkv/kv"
)

// This file keeps a client that updates a key without a pause from starving other clients.
//
// An Update that has lost needs as much time without a commit as it takes to read and commit. If the first
// read chose the revision, a busy client with the same function would never leave that much. It would never
// lose either, and so never wait for a turn. So while a client rewrites a key without a pause, its Updates ask
// for their revision first. A pause is anything longer than a commit takes, which is about as long as that request.

// maxRewrites limits the operations, and the conditions, that are noted for a commit.
const maxRewrites = 64

// rewrites notices that a client's Updates write a key, or into a scanned range, without a pause.
type rewrites struct {
	mu sync.Mutex // protects the fields below
	// recent has the latest keys, by their hashes. A key replaces another with the same place.
	recent [256]recentWrite
	until  time.Time // Updates that begin before this time continue a rewrite
}

type recentWrite struct {
	hash  uint64
	until time.Time
}

var rewriteSeed = maphash.MakeSeed()

// ongoing reports whether an Update that begins now must ask for its revision.
func (r *rewrites) ongoing() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Now().Before(r.until)
}

// note records that an Update has just committed t. began is when the Update began, and sent when its commit did.
func (r *rewrites) note(t *kv.Txn, began, sent time.Time) {
	until := time.Now().Add(time.Since(sent))
	hashes := writtenHashes(t)
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, hash := range hashes {
		if last := r.place(hash); last.hash == hash && began.Before(last.until) {
			r.until = until
		}
	}
	for _, hash := range hashes { // only now, because a key may occur twice
		*r.place(hash) = recentWrite{
			hash:  hash,
			until: until,
		}
	}
}

func (r *rewrites) place(hash uint64) *recentWrite { return &r.recent[hash%uint64(len(r.recent))] }

// writtenHashes returns the hashes of the keys that t writes, and of the first keys of the scans that it writes into.
func writtenHashes(t *kv.Txn) []uint64 {
	writes := t.Then[:min(len(t.Then), maxRewrites)]
	hashes := make([]uint64, 0, len(writes))
	for i := range writes {
		if key, single := writes[i].Range.Single(); single {
			hashes = append(hashes, maphash.String(rewriteSeed, key))
		}
	}
	for _, c := range t.If[:min(len(t.If), maxRewrites)] {
		inside := func(op kv.Op) bool {
			key, single := op.Range.Single()
			return single && c.Range.Contains(key)
		}
		if _, single := c.Range.Single(); !single && slices.ContainsFunc(writes, inside) {
			first, _, _ := c.Range.Bounds()
			hashes = append(hashes, maphash.String(rewriteSeed, first))
		}
	}
	return hashes
}
