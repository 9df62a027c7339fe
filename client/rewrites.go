package client

import (
	"context"
	"hash/maphash"
	"slices"
	"sync"
	"time"

	"github.com/replkv/replkv/kv"
)

// This file keeps a client that updates a key without a pause from starving other clients.
//
// An Update that has lost needs two round trips in which nobody commits. If the first read chose the
// revision, such a client would commit every two round trips. It would never lose, and so never wait for a
// turn. So an Update asks for its revision if it begins with a key that the client has just rewritten.
// A pause of one round trip would do as well, so "just" means the time that the commit has taken.

// maxRewrites limits the keys that are noted for each list of a commit.
const maxRewrites = 64

// rewrites has the keys that a client's latest Updates have written, and the first keys of their scans.
// A key replaces another with the same place.
type rewrites struct {
	mu     sync.Mutex // protects recent
	recent [256]rewrite
}

type rewrite struct {
	hash  uint64
	until time.Time
}

var rewriteSeed = maphash.MakeSeed()

// commit runs the transaction of an Update, and notes its keys.
func (c *Client) commit(ctx context.Context, t kv.Txn) (kv.TxnResult, error) {
	began := time.Now()
	res, err := c.Txn(ctx, t)
	if res.Succeeded && len(t.If) > 0 {
		c.rewrites.note(&t, time.Now().Add(time.Since(began)))
	}
	return res, err
}

func (r *rewrites) note(t *kv.Txn, until time.Time) {
	add := func(keys kv.Range) {
		first, _, _ := keys.Bounds()
		hash := maphash.String(rewriteSeed, first)
		*r.place(hash) = rewrite{
			hash:  hash,
			until: until,
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, op := range t.Then[:min(len(t.Then), maxRewrites)] {
		add(op.Range)
	}
	for _, c := range t.If[:min(len(t.If), maxRewrites)] {
		if _, single := c.Range.Single(); !single {
			add(c.Range)
		}
	}
}

func (r *rewrites) place(hash uint64) *rewrite { return &r.recent[hash%uint64(len(r.recent))] }

// hasAny reports whether one of the keys has just been rewritten.
func (r *rewrites) hasAny(keys ...string) bool {
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(keys, func(key string) bool {
		hash := maphash.String(rewriteSeed, key)
		return r.place(hash).hash == hash && now.Before(r.place(hash).until)
	})
}
