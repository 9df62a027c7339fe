package workload

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/internal/base/wait"
)

// margins checks that a holder that is cut off is told a margin before its successor begins. No
// holder is paused, and nobody revokes another one's lease.
type margins struct {
	mu   sync.Mutex // protects the field below
	held []holding  // each ends when the holder has stopped its work
}

const marginLock = layersPrefix + "lock"

var marginConfig = concurrency.LockConfig{TTL: 3 * time.Second, Margin: time.Second}

func (*margins) begin(context.Context, *Load) error { return nil }

func (m *margins) clients(r *Load) (out []func(context.Context)) {
	for range lockClients {
		c := r.newCaller()
		out = append(out, func(ctx context.Context) {
			for ; ctx.Err() == nil; c.rest(ctx) {
				m.once(ctx, c)
				c.move()
			}
		})
	}
	return out
}

// once holds the lock for a while. After a loss, it uses all of the margin.
func (m *margins) once(ctx context.Context, c *client) {
	store, _ := c.store()
	waiting, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	l, err := concurrency.Acquire(waiting, store, marginLock, marginConfig)
	if err != nil {
		return
	}
	h, toldAtOnce := holding{token: l.Token(), begin: time.Now()}, l.Err() != nil
	if wait.Pause(ctx, l.Done(), time.Duration(c.rng.IntN(4000))*time.Millisecond); l.Err() != nil && !toldAtOnce {
		c.r.count(CountTold)
		time.Sleep(marginConfig.Margin)
	}
	if h.end = time.Now(); !toldAtOnce {
		m.mu.Lock()
		m.held = append(m.held, h)
		m.mu.Unlock()
	}
	releasing, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	l.Release(releasing) // if this fails, the lease expires
}

func (*margins) settle(ctx context.Context, r *Load) { r.awaitExpiry(ctx, marginLock) }

func (m *margins) check(r *Load) { checkHoldings(r, m.held) }

// checkHoldings fails the run if two holders overlap, or if their tokens do not rise.
func checkHoldings(r *Load, held []holding) {
	slices.SortFunc(held, func(a, b holding) int { return a.begin.Compare(b.begin) })
	for i := 1; i < len(held); i++ {
		a, b := held[i-1], held[i]
		if a.end.After(b.begin) || b.token <= a.token {
			since := func(t time.Time) time.Duration { return t.Sub(r.began) }
			r.fail("token %d from %v to %v, and token %d from %v", a.token, since(a.begin), since(a.end), b.token, since(b.begin))
		}
	}
	r.cfg.Count(CountLocks, len(held))
}
