package integrity

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/transport/peerpb"
)

// hashed is a member's answer to a request for a hash.
type hashed struct {
	sum  string
	next string // see peerpb.CompareResponse
	last bool
	// items and bytes are known only for this member's slices.
	items, bytes int
}

// hash returns this member's answer to a request.
func (c *comparer) hash(ctx context.Context, req *peerpb.CompareRequest) (hashed, error) {
	if err := c.cfg.Dir.Require(condition.Grade.MayCompare); err != nil {
		return hashed{}, err
	}
	brief, cancel := context.WithTimeout(ctx, c.cfg.allows(timeouts.Hash))
	defer cancel()
	if c.cfg.Node.WaitApplied(brief, brief, req.GetIndex()) != nil {
		return hashed{}, fmt.Errorf("it has not applied entry %d yet", req.GetIndex())
	}
	return wait.Offload(ctx, ctx, nil, func() (hashed, error) { return hashState(c.cfg.Dir.State, req) }, nil)
}

func hashState(state *store.Store, req *peerpb.CompareRequest) (hashed, error) {
	rev := kv.Revision(max(1, req.GetRevision()))
	switch req.GetSubject() {
	case peerpb.Subject_SUBJECT_CHAIN:
		sum, err := state.ChainAt(req.GetIndex())
		return hashed{sum: string(sum[:])}, err
	case peerpb.Subject_SUBJECT_ITEMS:
		s, err := state.HashSlice(rev, string(req.GetFrom()))
		return hashed{sum: string(s.Sum[:]), next: s.Next, last: s.Next == "", items: s.Items, bytes: s.Bytes}, err
	case peerpb.Subject_SUBJECT_RANGE:
		return hashRange(state, rev, string(req.GetFrom()), string(req.GetTo()))
	case peerpb.Subject_SUBJECT_LEASES:
		sum, err := state.LeaseHashAt(req.GetIndex())
		return hashed{sum: string(sum[:])}, err
	}
	return hashed{}, errors.New("its release does not know this comparison")
}

// A range is a part of one member's slice. These limits leave space for a member that has more items
// there.
const (
	rangeItems = 2000
	rangeBytes = 8 << 20
)

// hashRange hashes the items from from up to to, or to the end if to is "".
func hashRange(state *store.Store, rev kv.Revision, from, to string) (hashed, error) {
	keys := kv.From(from)
	if to != "" {
		keys = kv.Between(from, max(from, to))
	}
	items, more, err := state.Inspect(keys, store.Page{Revision: rev, Limit: rangeItems, MaxBytes: rangeBytes})
	if err != nil {
		return hashed{}, err
	}
	if more && len(items) > 1 {
		return hashed{}, errors.New("it has too many items in the range")
	}
	h := sha256.New()
	var b []byte
	for _, it := range items {
		b = b[:0]
		for _, n := range [...]int64{int64(len(it.Key)), int64(len(it.Value)), int64(it.CreateRevision), int64(it.ModRevision), it.Version, int64(it.Lease)} {
			b = binary.AppendVarint(b, n)
		}
		h.Write(append(b, it.Key...))
		h.Write(it.Value)
	}
	out := hashed{sum: string(h.Sum(nil))}
	if len(items) > 1 {
		out.next = items[len(items)/2].Key
	}
	return out, nil
}
