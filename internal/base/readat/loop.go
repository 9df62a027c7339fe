package readat

import (
	"context"
	"slices"
	"strings"
	"sync"
)

// Loop tells a store which keys its caller is about to Get, and keeps what the store has read ahead.
// The zero value expects no keys.
//
// The loop's goroutine calls Expect and Reach. The store may call the other methods on any
// goroutine, because a wrapper can stand between the two.
type Loop struct {
	mu    sync.Mutex
	keys  []string // the key that the loop has reached, and those after it
	batch any      // its type belongs to the store
}

type loopKey struct{}

// Context returns the context for the loop's Gets.
func (l *Loop) Context(ctx context.Context) context.Context {
	return context.WithValue(ctx, loopKey{}, l)
}

// LoopOf returns the Loop that a Get belongs to, or nil.
func LoopOf(ctx context.Context) *Loop {
	l, _ := ctx.Value(loopKey{}).(*Loop)
	return l
}

// Expect replaces the keys that the loop will reach, in that order. It may skip some.
func (l *Loop) Expect(keys []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.keys = keys
	l.batch = nil
}

// Reach says that the next Get is for key, and reports whether that key is expected.
func (l *Loop) Reach(key string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.Index(l.keys, key)
	if i >= 0 {
		l.keys = l.keys[i:]
	}
	return i >= 0
}

// Upcoming returns key and the keys that will probably follow it, at most limit in all. It returns
// none if key is not the one that the loop has reached.
func (l *Loop) Upcoming(key string, limit int) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.keys) == 0 {
		return nil
	}
	prefix, ok := strings.CutSuffix(key, l.keys[0])
	if !ok {
		return nil
	}
	keys := make([]string, min(len(l.keys), limit))
	for i := range keys {
		keys[i] = prefix + l.keys[i]
	}
	return keys
}

// Keep replaces what the store has read ahead.
func (l *Loop) Keep(batch any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.batch = batch
}

// Kept returns the argument of the latest Keep, or nil if Expect has been called since.
func (l *Loop) Kept() any {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.batch
}
