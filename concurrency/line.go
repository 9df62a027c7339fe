package concurrency

import (
	"cmp"
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/replkv/replkv/kv"
)

// line is what the waiters of this process know about one queue. They share it, so that one scan
// serves all of them. Otherwise n waiters would each read n keys.
//
// It relies on two facts: no place ever enters ahead of an existing one, and a place that is gone
// never comes back. So what the line knows can be outdated only by containing too much, and a
// waiter checks the places that it uses.
type line struct {
	users    int           // protected by lines.Mutex
	scanning chan struct{} // holds a value during a scan; capacity 1

	mu      sync.Mutex  // protects the fields below
	spots   []spot      // in the order of the queue
	through kv.Revision // spots has every existing place that was created up to this revision
}

// spot identifies a place.
type spot struct {
	created kv.Revision
	key     string
}

func (a spot) compare(b spot) int {
	return cmp.Or(cmp.Compare(a.created, b.created), strings.Compare(a.key, b.key))
}

type lineKey struct {
	store kv.KV
	q     queue
}

// lines has a line for each queue in which this process waits.
var lines = struct {
	sync.Mutex
	m map[lineKey]*line
}{m: map[lineKey]*line{}}

// joinLine adds a place to the line of its queue. The caller must call leave when it no longer
// waits.
func joinLine(store kv.KV, q queue, me spot) (l *line, leave func()) {
	l, leave = &line{scanning: make(chan struct{}, 1)}, func() {}
	if reflect.ValueOf(store).Comparable() { // a program's own implementation may not be
		key := lineKey{store, q}
		lines.Lock()
		l = cmp.Or(lines.m[key], l)
		lines.m[key], l.users = l, l.users+1
		lines.Unlock()
		leave = func() {
			lines.Lock()
			defer lines.Unlock()
			l.users--
			if l.users == 0 {
				delete(lines.m, key)
			}
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if i, known := slices.BinarySearchFunc(l.spots, me, spot.compare); !known {
		l.spots = slices.Insert(l.spots, i, me)
		if l.through >= me.created { // the scan lacks me, so another store may have taken a client's address
			l.through = 0
		}
	}
	return l, leave
}

// maxChecked is how many places a waiter checks one by one. If all of them are gone, it scans the
// queue.
const maxChecked = 16

// before returns the nearest known places ahead of me. all is true if no other place can be ahead
// of me. A scan that lacks me cannot show that.
func (l *line) before(me spot) (spots []spot, all bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i, known := slices.BinarySearchFunc(l.spots, me, spot.compare)
	return slices.Clone(l.spots[max(0, i-maxChecked):i]), known && i <= maxChecked && l.through >= me.created
}

// scanned returns the revision of the latest scan.
func (l *line) scanned() kv.Revision {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.through
}

// forget removes places that are gone.
func (l *line) forget(gone []spot) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range gone {
		if i, known := slices.BinarySearchFunc(l.spots, s, spot.compare); known && i == 0 {
			l.spots = l.spots[1:]
		} else if known {
			l.spots = slices.Delete(l.spots, i, i+1)
		}
	}
}

// learn records all places that existed at a revision.
func (l *line) learn(spots []spot, rev kv.Revision) {
	l.mu.Lock()
	defer l.mu.Unlock()
	newer, _ := slices.BinarySearchFunc(l.spots, spot{created: rev + 1}, spot.compare)
	l.spots, l.through = slices.Concat(spots, l.spots[newer:]), rev
}

// ahead returns the key of a place ahead of me, and a revision at which that existed. The key is
// empty if me is first in the queue. It returns errDeleted if me is gone.
func (l *line) ahead(ctx context.Context, store kv.KV, q queue, me spot) (key string, rev kv.Revision, err error) {
	before := l.scanned()
	if key, rev, ok, err := l.check(ctx, store, q, me); ok || err != nil {
		return key, rev, err
	}
	select {
	case l.scanning <- struct{}{}:
	case <-ctx.Done():
		return "", 0, context.Cause(ctx)
	}
	if now := l.scanned(); now != before && now >= me.created { // another waiter has just scanned the queue
		<-l.scanning
		return l.ahead(ctx, store, q, me)
	}
	defer func() { <-l.scanning }()
	spots, rev, err := q.scan(ctx, store)
	if err != nil {
		return "", 0, err
	}
	l.learn(spots, rev)
	key, err = spotAhead(spots, me)
	return key, rev, err
}

// check is like ahead, but reads only the nearest known places. ok is false if they do not give the
// answer.
func (l *line) check(ctx context.Context, store kv.KV, q queue, me spot) (key string, rev kv.Revision, ok bool, err error) {
	spots, all := l.before(me)
	if len(spots) == 0 && !all {
		return "", 0, false, nil
	}
	var txn kv.Txn
	for _, s := range append(spots, me) {
		txn.Then = append(txn.Then, getKey(s.key))
	}
	res, err := store.Txn(ctx, txn)
	if errors.Is(err, kv.ErrTooLarge) { // the member allows only a few steps
		return "", 0, false, nil
	}
	if err != nil {
		return "", 0, false, err
	}
	if !q.shows(res.Results[len(spots)].Items, me) {
		return "", 0, false, errDeleted
	}
	for i, s := range slices.Backward(spots) {
		if q.shows(res.Results[i].Items, s) {
			l.forget(spots[i+1:])
			return s.key, res.Revision, true, nil
		}
	}
	l.forget(spots)
	return "", res.Revision, all, nil
}
