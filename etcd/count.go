package etcd

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/replkv/replkv"
)

// This file counts the keys that follow a page. Each response contains the exact number of keys in
// its range, so a client that pages through a range would have all the rest counted again for each
// page. The server remembers where pages have ended, and derives the next count from that.

const (
	maxBookmarks     = 256
	maxBookmarkBytes = 4 << 10 // of the two keys
	// minBookmarked is the number of keys below which counting them is about as cheap as using a
	// bookmark.
	minBookmarked = 256
	// changeCost is how many keys can be counted in the time that it takes to correct a count for
	// one changed key.
	changeCost = 32
	// bookmarkAge limits how long a count is carried forward, so that one from a state that was
	// repaired since does not last.
	bookmarkAge = time.Minute
)

// A bookmark says how many keys of a range follow a key at some revision.
type bookmark struct {
	last, end string // end is that of the range, or "" if it is open
	rev       replkv.Revision
	rest      int64
	counted   time.Time // when the count was made from which rest is derived
}

type bookmarks struct {
	mu   sync.Mutex
	list []bookmark // oldest first
}

// take removes and returns a bookmark that lies on a page of all that ends with last, or right
// before it. It prefers the nearest revision.
func (b *bookmarks) take(all replkv.Range, last string, rev replkv.Revision) (m bookmark, ok bool) {
	from, end, _ := all.Bounds()
	b.mu.Lock()
	defer b.mu.Unlock()
	best := -1
	for i := range b.list {
		c := &b.list[i]
		if c.end == end && c.last <= last && (from <= c.last || from == c.last+"\x00") && time.Since(c.counted) < bookmarkAge &&
			(best < 0 || distance(c.rev, rev) <= distance(m.rev, rev)) {
			best, m = i, *c
		}
	}
	if best >= 0 {
		b.list = slices.Delete(b.list, best, best+1)
	}
	return m, best >= 0
}

func (b *bookmarks) put(m bookmark) {
	if m.rest < minBookmarked || len(m.last)+len(m.end) > maxBookmarkBytes {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.list) == maxBookmarks {
		b.list = slices.Delete(b.list, 0, 1)
	}
	b.list = append(b.list, m)
}

func distance(a, b replkv.Revision) int64 { return int64(max(a-b, b-a)) }

// countAfter returns how many keys of all follow a page that ends with last. scan must read
// revision rev.
func (s *server) countAfter(ctx context.Context, scan scanner, rev replkv.Revision, all replkv.Range, last string) (n int64, err error) {
	m, ok := s.bookmarks.take(all, last, rev)
	if ok = ok && s.moveBookmark(ctx, &m, scan, rev, all); ok {
		n, err = scan.count(replkv.Between(m.last+"\x00", last+"\x00"))
		m.rest -= n
	} else {
		_, m.end, _ = all.Bounds()
		m.counted = time.Now()
		m.rest, err = scan.count(after(all, last))
	}
	if err != nil {
		return 0, err
	}
	m.last, m.rev = last, rev
	s.bookmarks.put(m)
	return m.rest, nil
}

// moveBookmark corrects m.rest for the keys that were created or deleted between m.rev and rev,
// which scan reads. It returns false if counting is cheaper, or if the history cannot be read, for
// example because it was compacted.
func (s *server) moveBookmark(ctx context.Context, m *bookmark, scan scanner, rev replkv.Revision, all replkv.Range) bool {
	if m.rev == rev {
		return true
	}
	if distance(m.rev, rev) > m.rest {
		return false
	}
	keys, ok, err := s.store.ChangedKeys(ctx, after(all, m.last), min(m.rev, rev), max(m.rev, rev), int(m.rest/changeCost))
	if err != nil || !ok {
		return false
	}
	then := s.past(ctx, int64(m.rev))
	for _, key := range keys {
		was, err := then.count(replkv.Key(key))
		if err != nil {
			return false
		}
		is, err := scan.count(replkv.Key(key))
		if err != nil {
			return false
		}
		m.rest += is - was
	}
	return true
}
