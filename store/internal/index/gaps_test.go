package index

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/replkv/replkv/internal/testkit/sweep"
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
	return gap{Span: row.SpanOf(queueKey(queue, 0), queueKey(queue, 350), false), savedAtLower: 350}
}

// TestManyGaps visits queues in turn. With a cache of 128 MiB, which is the default, 60,000 gaps
// fit. If they do not fit, those that do must still be of use.
func TestManyGaps(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	const queues = 60_000
	one, o := queueGap(0), Options{CacheBytes: 128 << 20}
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
	l.add(gap{Span: row.AllKeys, savedAtLower: 1 << 20})
	for range 20_000 {
		key := fmt.Sprintf("%016x", rng.Uint64())
		if l.divide(key); l.tree.containing(key) != nil {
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

// TestHeavyGapsStay fills a gap with more new keys than there is space for pieces.
func TestHeavyGapsStay(t *testing.T) {
	l := gaps{limit: 4 << 10}
	l.add(gap{Span: row.SpanOf("0/000000", "2/100000", false), savedAtLower: 300_000})
	for i := range 1000 {
		if l.divide(fmt.Sprintf("%d/%06d", i%2, 100_000+i)); l.bytes > l.limit {
			t.Fatalf("%d bytes", l.bytes)
		}
	}
	for _, key := range []string{"0/050000", "1/050000", "2/050000"} {
		if _, ok := l.first(row.SpanOf(key, key+"\x00", false), false); !ok {
			t.Errorf("the gap around %s is gone", key)
		}
	}
}
