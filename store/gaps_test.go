package store

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

func (l *gaps) list() (all []gap) {
	l.tree.each(func(g *gap) { all = append(all, *g) })
	return all
}

func (t *gapNode) depth() int {
	if t == nil {
		return 0
	}
	return 1 + max(t.left.depth(), t.right.depth())
}

func queueKey(queue, item int) string {
	return fmt.Sprintf("tenants/acme/devices/%036d/inbox/%010d", queue, item)
}

func queueGap(queue int) gap {
	return gap{Span: row.SpanOf(queueKey(queue, 0), queueKey(queue, 350), false), low: 350}
}

// TestCostOfManyQueues finds the head of each of many queues, with a small cache.
func TestCostOfManyQueues(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const queues, passed = 600, 40
		l := memLoader(t, Options{CacheBytes: 8 << 20})
		x := l.s.eng.Load().index
		l.each(0, queues*(passed+1), func(i int) *command.Op { return setOp(queueKey(i/(passed+1), i%(passed+1)), "") })
		l.each(0, queues*passed, func(i int) *command.Op { return deleteOp(queueKey(i/passed, i%passed)) })
		if err := x.write(); err != nil {
			t.Fatal(err)
		}
		heads := func() {
			for q := range queues {
				items, _, _, err := l.s.Scan(kv.Between(queueKey(q, 0), queueKey(q+1, 0)), Page{Limit: 1})
				if err != nil || len(items) != 1 || items[0].Key != queueKey(q, passed) {
					t.Fatal(items, err)
				}
			}
		}
		for _, when := range []string{"at first", "after a restart"} {
			if when == "at first" {
				heads()
			} else {
				l.restartWith(func(memo []byte) []byte { return memo })
				x = l.s.eng.Load().index
			}
			if n := l.visits(heads); n > 4*queues {
				t.Errorf("%s, finding %d heads visits %d rows", when, queues, n)
			}
			if total := 2*x.mu.limit + x.mu.gaps.bytes + x.mu.census.filter.size(); total > x.sizes.memory || total < x.sizes.memory-1 {
				t.Errorf("%s, the cache, the gaps and the filter have %d of %d bytes", when, total, x.sizes.memory)
			}
		}
	})
}

// TestManyGaps visits queues in turn. With the default cache, 60,000 gaps fit. If they do not fit, those that
// do must still be of use.
func TestManyGaps(t *testing.T) {
	t.Parallel()
	const queues = 60_000
	one, o := queueGap(0), Options{}.withDefaults()
	for limit, want := range map[int]int{o.sizes().gaps: queues, queues / 2 * one.size(): queues / 4} {
		l, hits := gaps{limit: limit}, 0
		for range 3 {
			hits = 0
			for q := range queues {
				g := queueGap(q)
				if _, ok := l.first(g.Span, false); ok {
					hits++
				} else {
					l.add(g)
				}
			}
		}
		if depth := l.tree.depth(); hits < want || l.bytes > limit || depth > 64 {
			t.Errorf("limit %d: %d hits, want %d; %d bytes; an operation takes up to %d steps", limit, hits, want, l.bytes, depth)
		}
	}
}

// TestPiecesOfAGap checks that keys that are created in a gap take little memory from the cache.
func TestPiecesOfAGap(t *testing.T) {
	l, rng := gaps{limit: 4 << 20}, rand.New(rand.NewPCG(1, 2))
	l.add(gap{Span: row.AllKeys, low: 1 << 20})
	for range 20_000 {
		key := fmt.Sprintf("%016x", rng.Uint64())
		if l.divide(key); l.tree.around(key) != nil {
			t.Fatalf("%s is still in a gap", key)
		}
	}
	bytes := 0
	for _, g := range l.list() {
		bytes += g.size()
	}
	if bytes != l.bytes || bytes > l.limit/32 {
		t.Errorf("the pieces have %d bytes, counted as %d", bytes, l.bytes)
	}
}
