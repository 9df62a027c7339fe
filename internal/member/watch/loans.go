package watch

import (
	"reflect"
	"sync"

	"github.com/replkv/replkv/kv"
)

// minLent is the size from which a change is worth sharing.
const minLent = 2 << 10

// loans lets the watchers that are behind keep one copy of a large change while they deliver it, as
// attached watchers do.
type loans struct {
	mu sync.Mutex // protects the map, and the users of its loans
	of map[loanKey]*loan
}

// A loanKey is the same for equal changes, and rarely for others.
type loanKey struct {
	revision kv.Revision
	size     int64
	first    string
}

type loan struct {
	key    loanKey
	events []kv.Event
	users  int
}

// take replaces the events of c with equal ones that another watcher is delivering, or else offers
// them to the others. The caller must pass the result to end.
func (l *loans) take(c *kv.Change) *loan {
	size := sizeOf(c)
	if size < minLent {
		return nil
	}
	key := loanKey{c.Revision, size, c.Events[0].Item.Key}
	l.mu.Lock()
	one, known := l.of[key]
	if !known {
		if l.of == nil {
			l.of = map[loanKey]*loan{}
		}
		one = &loan{key: key, events: c.Events}
		l.of[key] = one
	}
	one.users++
	l.mu.Unlock()
	if known && !reflect.DeepEqual(one.events, c.Events) {
		l.end(one)
		return nil
	}
	c.Events = one.events
	return one
}

// end ends a use of a loan, which may be nil.
func (l *loans) end(one *loan) {
	if one == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	one.users--
	if one.users == 0 {
		delete(l.of, one.key)
	}
}
