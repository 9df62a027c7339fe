package store

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/index"
	"github.com/replkv/replkv/store/internal/row"
)

// This file computes the hashes by which members compare their states. They cover only what is the
// same on all members: no files, marks, segments or history. Changing one needs a new subject in
// the peer protocol.

// link is the beginning of State.Chain after an entry.
type link struct {
	index uint64
	sum   [16]byte
}

// keptLinks covers about a second at full load. It depends on how far members lag, not on the size
// of the state.
const keptLinks = 4096

// links holds the newest links of an engine, oldest first.
type links struct {
	mu   sync.Mutex
	list []link
}

func (l *links) add(more ...link) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.list = append(l.list, more...); len(l.list) >= 2*keptLinks {
		l.list = slices.Delete(l.list, 0, len(l.list)-keptLinks)
	}
}

// links returns the link of a state, or none if its chain depends on when it was converted from
// format 0.
func (s *State) links(dst []link) []link {
	if s.oldRules {
		return dst
	}
	return append(dst, link{s.Index, [16]byte(s.Chain[:])})
}

// ChainAt returns the beginning of what State.Chain was at an index. It knows the last few thousand
// entries that have been applied since the state was opened.
func (s *Store) ChainAt(index uint64) ([16]byte, error) {
	applied := s.State().Index // before the engine, which is then at least as new
	e, err := s.engine()
	if err != nil {
		return [16]byte{}, err
	}
	e.links.mu.Lock()
	defer e.links.mu.Unlock()
	after, _ := slices.BinarySearchFunc(e.links.list, index+1, func(l link, index uint64) int { return cmp.Compare(l.index, index) })
	if after == 0 || index > applied {
		return [16]byte{}, fmt.Errorf("the hash of entry %d is not known at index %d", index, applied)
	}
	return e.links.list[after-1].sum, nil
}

// Slice describes consecutive items.
type Slice struct {
	Sum          [32]byte
	Items, Bytes int
	Next         string // where the next slice begins; "" after the last one
}

// These limit one step of hashing the items. A larger state takes more steps.
const (
	sliceItems = 1000
	sliceBytes = 1 << 20
)

// HashSlice hashes the first items from a key onwards, at revision rev. Members with the same items
// return the same Slice. It reads the values from the files, and also notices if a cached value
// differs.
func (s *Store) HashSlice(rev kv.Revision, from string) (out Slice, err error) {
	v, err := s.View(rev)
	if err != nil {
		return out, err
	}
	defer func() { err = errors.Join(err, v.Close()) }()
	err = v.read(func(src index.Source) (err error) {
		out, err = hashSlice(src, v.rev, from, sliceItems)
		if err != nil { // the fault may be in what it has read beyond the slice
			out, err = hashSlice(src, v.rev, from, 1)
		}
		return err
	})
	return out, err
}

// hashSlice reads up to batch values together, in the order of the files.
func hashSlice(src index.Source, rev kv.Revision, from string, batch int) (out Slice, err error) {
	g := pager{Page: Page{Revision: rev, Limit: sliceItems, MaxBytes: sliceBytes}, src: src, changes: src.Changes(), batch: batch, verifies: true}
	g.changes.Ascending = batch > 1
	items, more, err := g.scan(kv.From(from))
	if err != nil {
		return out, err
	}
	h := sha256.New()
	var b []byte
	for _, item := range items {
		key, mod := []byte(item.Key), uint64(item.ModRevision)
		b = appendItem(b[:0], &item)
		if cached := src.Value(key, mod); cached != nil && !bytes.Equal(cached, item.Value) {
			b = append(b, cached...)
		}
		h.Write(b)
		out.Items, out.Bytes = out.Items+1, out.Bytes+len(key)+len(item.Value)
	}
	if more {
		out.Next = items[out.Items-1].Key + "\x00"
	}
	h.Sum(out.Sum[:0])
	return out, nil
}

func appendItem(b []byte, it *kv.Item) []byte {
	b = row.AppendBytes(row.AppendBytes(b, []byte(it.Key)), it.Value)
	for _, v := range [...]uint64{uint64(it.CreateRevision), uint64(it.ModRevision), uint64(it.Version), uint64(it.Lease)} {
		b = binary.AppendUvarint(b, v)
	}
	return b
}

// hashLeases returns a hash of the leases and their keys, and the index that they belong to. snap
// is of e. It ends early if that is closed or replaced, because the leases have no limit.
func (s *Store) hashLeases(e *database, snap *pebble.Snapshot) (index uint64, sum [32]byte, err error) {
	st, err := loadState(snap)
	if err != nil {
		return 0, sum, err
	}
	h := sha256.New()
	var b []byte
	for _, space := range [...]byte{row.SpaceLease, row.SpaceHeld, row.SpaceDiskLease, row.SpaceDeadline} {
		lower, upper := row.SpaceBounds(space)
		for key, value := range row.All(snap, lower, upper, &err) {
			if s.eng.Load() != e {
				return st.Index, sum, kv.ErrClosed
			}
			b = row.AppendBytes(row.AppendBytes(b[:0], key), value)
			h.Write(b)
		}
		if err != nil {
			return st.Index, sum, err
		}
	}
	h.Sum(sum[:0])
	return st.Index, sum, nil
}

// leaseHash is the result of a command.HashLeases. The other fields are valid once done is closed.
type leaseHash struct {
	index uint64
	done  chan struct{}
	sum   [32]byte
	err   error
}

// keptLeaseHashes is enough for all members to ask at the same time.
const keptLeaseHashes = 16

// leaseHashes holds the newest results of an engine, oldest first. Leases have no history, so
// members can compare them only at an entry that asks for it.
type leaseHashes struct {
	mu   sync.Mutex
	list []*leaseHash
}

// beginLeaseHash hashes the leases in the background, as they are in e after the entry at index.
func (s *Store) beginLeaseHash(e *database, index uint64) {
	l := &e.leaseHashes
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.list) == keptLeaseHashes {
		select {
		case <-l.list[0].done:
			l.list = slices.Delete(l.list, 0, 1)
		default:
			return // that many are in progress
		}
	}
	h := &leaseHash{index: index, done: make(chan struct{})}
	l.list = append(l.list, h)
	e.TryAcquire() // succeeds, because the caller holds a reference
	snap := e.DB.NewSnapshot()
	go func() {
		defer close(h.done)
		defer e.Release()
		defer e.ReleaseSnapshot(snap)
		_, h.sum, h.err = s.hashLeases(e, snap)
		s.notice(e, &h.err)
	}()
}

// LeaseHashAt returns what HashLeases would have returned at an index. It knows only the last few
// entries that asked for this hash, and only if they were applied since the state was opened.
func (s *Store) LeaseHashAt(index uint64) ([32]byte, error) {
	e, err := s.engine()
	if err != nil {
		return [32]byte{}, err
	}
	e.leaseHashes.mu.Lock()
	list := slices.Clone(e.leaseHashes.list)
	e.leaseHashes.mu.Unlock()
	for _, h := range list {
		if h.index == index {
			<-h.done
			return h.sum, h.err
		}
	}
	return [32]byte{}, fmt.Errorf("the leases at entry %d are not known", index)
}
