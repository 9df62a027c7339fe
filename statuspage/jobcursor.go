package statuspage

import (
	"context"
	"iter"
	"slices"

	"github.com/replkv/replkv/kv"
)

// jobCursor is the store from which a queue reads one page of jobs. It has no hidden keys, and its
// scans begin after the last job of the previous page. It relies on Queue.Jobs to scan exactly one
// key for each job, in the order of those keys.
type jobCursor struct {
	kv.Store
	hide  func(key string) bool
	after string // "" on the first page

	scanned []string // the keys that the scans have yielded
	earlier []string // the last keys up to after, in any order
	hidden  bool     // whether the scans have left out a key
}

func (s *jobCursor) Get(ctx context.Context, key string, opts ...kv.GetOption) (kv.Item, error) {
	if s.hide(key) {
		return kv.Item{}, kv.ErrNotFound
	}
	return s.Store.Get(ctx, key, opts...)
}

func (s *jobCursor) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	return func(yield func(kv.Item, error) bool) {
		rest := r
		if s.after != "" {
			if err := s.lookBack(ctx, r); err != nil {
				yield(kv.Item{}, err)
				return
			}
			rest = r.After(s.after)
		}
		for item, err := range s.Store.Scan(ctx, rest, opts...) {
			if err == nil && s.hide(item.Key) {
				s.hidden = true
				continue
			}
			s.scanned = append(s.scanned, item.Key)
			if !yield(item, err) {
				return
			}
		}
	}
}

// lookBack adds enough keys of r to earlier to find where the previous page begins.
func (s *jobCursor) lookBack(ctx context.Context, r kv.Range) error {
	enough := len(s.earlier) + jobsOnPage + 1
	for item, err := range s.Store.Scan(ctx, r.Before(s.after+"\x00"), kv.Reverse(), kv.KeysOnly()) {
		if err != nil || len(s.earlier) == enough {
			return err
		}
		if !s.hide(item.Key) {
			s.earlier = append(s.earlier, item.Key)
		}
	}
	return nil
}

// previous returns the key after which the previous page begins, or "" if that page is the first.
func (s *jobCursor) previous() (after string, exists bool) {
	if len(s.earlier) > jobsOnPage {
		slices.Sort(s.earlier)
		after = s.earlier[len(s.earlier)-jobsOnPage-1]
	}
	return after, len(s.earlier) > 0
}
