package hint

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"
)

// This file lets a store read ahead of a loop that gets a key for each row of a scan, such as
// Find or Jobs. The loop then reads in batches, and needs no quorum once it has its revision.
//
// KV has no method for a batch at a revision, and cannot get one. An optional method would bypass
// an application's wrapper that embeds *replkv.DB. So the loop calls Get with AtRevision for each
// key, and a [Loop] in the context tells the store which keys follow. The items of a revision never
// change, so it does not matter when the store has read them. A store or a wrapper that ignores or
// drops the Loop only loses time.
//
// A revision in the context of GetMany would be simpler, but is unsafe. A wrapper does not see it,
// and may cache the items as the current ones, or pass the context to another store.

// Loop has the keys that its owner is about to get, and what a store has read ahead. The zero value
// expects no keys. A wrapper may call the store on any goroutine, so a Loop is safe for concurrent
// use.
type Loop struct {
	mu       sync.Mutex
	keys     []string
	reached  int    // how many of the keys; the current Get is for the last of them
	resumed  int    // the value of reached at the latest Resume
	accepted bool   // see Accepted
	batch    *batch // may be nil
	size     int    // of the next batch; 0 means firstSize
	batches  int    // see Batches
	// ends has the position after each key's last occurrence. It is nil until Reach has searched a
	// long list in vain. It keeps further Gets of unexpected keys from doing that again.
	ends map[string]int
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
	l.reached = 0
	l.resumed = 0
	l.batch = nil
	l.ends = nil
}

// Resume reports whether the loop still expects all these keys, in that order. If so, it takes the
// place of Expect, and keeps what a store has read ahead.
func (l *Loop) Resume(keys []string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	left := l.keys[l.reached:]
	for _, key := range keys {
		i := slices.Index(left, key)
		if i < 0 {
			return false
		}
		left = left[i+1:]
	}
	l.resumed = l.reached
	return true
}

// Reach says that the next Get is for key, and reports whether that key is expected.
func (l *Loop) Reach(key string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ends != nil && l.ends[key] <= l.reached {
		return false
	}
	left := l.keys[l.reached:]
	i := slices.Index(left, key)
	if i < 0 {
		if len(left) > shortList {
			l.ends = endsOf(l.keys)
		}
		return false
	}
	l.reached += i + 1
	l.accepted = false
	return true
}

// shortList is the number of keys up to which searching them is cheaper than building a map.
const shortList = 64

func endsOf(keys []string) map[string]int {
	ends := make(map[string]int, len(keys))
	for i, key := range keys {
		ends[key] = i + 1
	}
	return ends
}

// Accept is for a store that can read ahead. It says that the Get of key has arrived there.
func (l *Loop) Accept(key string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, ok := l.prefixLocked(key); ok {
		l.accepted = true
	}
}

// Accepted reports whether the latest Get has arrived at a store that can read ahead.
func (l *Loop) Accepted() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.accepted
}

// Batches returns how many batches stores have begun to read.
func (l *Loop) Batches() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.batches
}

// IsLaterKey reports whether key is the loop's current one, but not the first since Expect or
// Resume.
func (l *Loop) IsLaterKey(key string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, ok := l.prefixLocked(key)
	return ok && l.reached > l.resumed+1
}

// FirstBatch returns the keys for a store that cannot call Get yet, because it learns its revision
// from them. They begin with key. It returns only key if that is not the loop's current one, or if l is nil.
func (l *Loop) FirstBatch(key string) []string {
	if l == nil {
		return []string{key}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	prefix, ok := l.prefixLocked(key)
	if !ok {
		return []string{key}
	}
	return l.nextKeysLocked(prefix, firstSize)
}

// nextKeysLocked returns up to n keys with the prefix, from the current one on.
func (l *Loop) nextKeysLocked(prefix string, n int) []string {
	left := l.keys[l.reached-1:]
	keys := make([]string, min(len(left), n))
	for i := range keys {
		keys[i] = prefix + left[i]
	}
	return keys
}

// prefixLocked returns what kv.Sub and wrappers have put before the loop's current key. ok is false
// if key is another one.
func (l *Loop) prefixLocked(key string) (prefix string, ok bool) {
	if l.reached == 0 {
		return "", false
	}
	return strings.CutSuffix(key, l.keys[l.reached-1])
}

// BatchSource says where a batch comes from. A batch answers only the Gets with an equal Source.
type BatchSource struct {
	Store    any // a pointer
	Revision int64
	Caller   string // anything else that can change the answer, such as the caller's credentials
}

// batch has the results for a run of a Loop's keys.
type batch struct {
	from       BatchSource
	prefix     string
	first, end int // the positions that it covers
	next       int // the first position whose result has not been handed out
	results    any // a []R of Get; nil while it is being read, or if the store has declined
}

// The size of a batch follows that of the previous one. It grows while a store reads all keys
// quickly, so that a batch fits into the timeout of a single Get. Slowness alone never takes it
// below firstSize. The cause may be the network or an overload, and more requests help with neither.
const (
	firstSize = 33 // a table's list of indexes, and 32 records
	maxSize   = 512
	slowBatch = 250 * time.Millisecond
)

// growth returns by which factor the next batch may be larger than one that took this long. Even if
// all that time was spent on the keys, the next batch then takes at most four times slowBatch.
func growth(took time.Duration) int {
	if took <= slowBatch/4 {
		return 16
	}
	return 4
}

// GetAhead returns the result for key from a batch. If ok is false and there is no error, the store
// must read that key by itself.
//
// Get calls read for a new batch. read returns the results for one or more of the first keys, or
// none if the store cannot read them together.
func GetAhead[R any](l *Loop, from BatchSource, key string, read func(keys []string) ([]R, error)) (result R, ok bool, err error) {
	if b, keys := l.begin(from, key); b != nil {
		began := time.Now()
		results, err := read(keys)
		if err != nil {
			return result, false, err
		}
		if len(results) > 0 {
			l.finish(b, results, len(results), len(keys), time.Since(began))
		}
	}
	result, ok = TakeAhead[R](l, from, key)
	return result, ok, nil
}

// TakeAhead is like Get, but begins no batch.
func TakeAhead[R any](l *Loop, from BatchSource, key string) (result R, ok bool) {
	results, i := l.take(from, key)
	if results, ok := results.([]R); ok {
		return results[i], true
	}
	return result, false
}

// begin returns a new batch and its keys, or nil if a batch already covers the current position.
// That may be one from another Source, because a wrapper that gets two keys for each of the loop's
// must not make each Get replace the batch.
func (l *Loop) begin(from BatchSource, key string) (*batch, []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	prefix, ok := l.prefixLocked(key)
	at := l.reached - 1
	if !ok || l.reached == len(l.keys) || (l.batch != nil && at < l.batch.end) {
		return nil, nil
	}
	if l.size == 0 {
		l.size = firstSize
	}
	keys := l.nextKeysLocked(prefix, l.size)
	l.batch = &batch{from: from, prefix: prefix, first: at, end: at + len(keys), next: at}
	l.batches++
	return l.batch, keys
}

func (l *Loop) finish(b *batch, results any, read, asked int, took time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	b.results = results
	b.end = b.first + read
	l.size = min(max(growth(took)*read, l.size), maxSize)
	if read < asked {
		l.size = read
	}
	if took > slowBatch {
		l.size = min(l.size, max(read/2, firstSize))
	}
}

// take returns the batch's results and the index of key's, or nil. It hands out each result once,
// because an item belongs to its caller.
func (l *Loop) take(from BatchSource, key string) (results any, i int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	prefix, ok := l.prefixLocked(key)
	at := l.reached - 1
	b := l.batch
	if !ok || b == nil || at >= b.end || b.results == nil {
		return nil, 0
	}
	if b.from != from || b.prefix != prefix || at < b.next {
		l.accepted = false
		return nil, 0
	}
	b.next = at + 1
	return b.results, at - b.first
}
