package store

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"math"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// Get returns the item stored under key at revision rev, or kv.ErrNotFound. If rev is 0, it reads
// the newest revision. The caller owns the item's value.
func (s *Store) Get(key string, rev kv.Revision) (kv.Item, error) {
	e, err := s.acquire()
	if err != nil {
		return kv.Item{}, err
	}
	defer e.Release()
	if rev == 0 {
		item, err := e.index.Get(key, math.MaxUint64)
		s.notice(e, &err)
		return item, err
	}
	v, err := s.View(rev)
	if err != nil {
		return kv.Item{}, err
	}
	item, err := v.Get(key)
	return item, errors.Join(err, v.Close())
}

// Check returns an error if the state cannot be read at revision rev.
func (s *State) Check(rev kv.Revision) error {
	switch {
	case rev < 1:
		return fmt.Errorf("%w: revision %d is not positive", kv.ErrInvalidArgument, rev)
	case rev < s.Compacted:
		return &kv.CompactedError{Revision: rev, Compacted: s.Compacted}
	case rev > s.Revision:
		return fmt.Errorf("%w: requested revision %d, but the newest is %d", kv.ErrFutureRevision, rev, s.Revision)
	}
	return nil
}

// Page selects which part of a range to read.
type Page struct {
	Revision kv.Revision // 0 means the newest
	Limit    int         // maximum number of items; 0 means no limit
	MaxBytes int         // stop once the keys and values total at least this much; 0 means no limit
	Reverse  bool
	KeysOnly bool
}

// Scan returns a page of the items in r in key order (or in reverse order), the revision at which
// it was read, and whether there may be more items. The caller owns the items.
func (s *Store) Scan(r kv.Range, p Page) (items []kv.Item, rev kv.Revision, more bool, err error) {
	return s.scan(r, p, true)
}

// Inspect is like Scan, but caches nothing. It is for reads that the application has not asked for.
func (s *Store) Inspect(r kv.Range, p Page) (items []kv.Item, more bool, err error) {
	items, _, more, err = s.scan(r, p, false)
	return items, more, err
}

func (s *Store) scan(r kv.Range, p Page, fill bool) (items []kv.Item, rev kv.Revision, more bool, err error) {
	v, err := s.View(p.Revision)
	if err != nil {
		return nil, 0, false, err
	}
	defer func() { err = errors.Join(err, v.Close()) }()
	items, more, err = v.scan(r, p, fill)
	return items, v.rev, more, err
}

// HashAt returns a hash of all items at revision rev, and the number of items. Members with
// the same data return the same hash, regardless of how much history each has removed.
func (s *Store) HashAt(rev kv.Revision) (sum [32]byte, items int, err error) {
	h := sha256.New()
	var b []byte
	from := kv.All()
	for {
		page, more, err := s.Inspect(from, Page{Revision: rev, Limit: sliceItems, MaxBytes: sliceBytes})
		if err != nil {
			return sum, 0, err
		}
		for i := range page {
			b = appendItem(b[:0], &page[i])
			h.Write(b)
		}
		items += len(page)
		if !more {
			h.Sum(sum[:0])
			return sum, items, nil
		}
		from = from.After(page[len(page)-1].Key)
	}
}

// Plant overwrites the newest value of key without a log entry. Tests use it to check that
// differences between replicas are detected.
func (s *Store) Plant(key, value string) error {
	e, err := s.acquire()
	if err != nil {
		return err
	}
	defer e.Release()
	v, err := e.index.Newest([]byte(key))
	if err != nil || !v.Live() {
		return errors.Join(err, kv.ErrNotFound)
	}
	e.index.Forget(key)
	return e.DB.Set(row.AppendChangeKey(nil, v.Mod, key), append(v.Append(nil), value...), pebble.NoSync)
}
