package feed

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
)

// Rate is a token bucket for bytes. Callers reserve their bytes in the order of their calls, and
// then wait without holding a lock.
type Rate struct {
	PerSecond int64 // no limit if zero or negative

	mu   sync.Mutex // protects free
	free time.Time  // when all bytes reserved so far will have been sent
}

// rateSlack limits how much lost time a late or idle sender may make up for. Timers fire a
// millisecond or two late, so less slack would lower the rate. More would allow the very bursts
// that the limit is meant to prevent.
const rateSlack = 20 * time.Millisecond

// Wait returns nil once n more bytes may be sent. If ctx is done first, it returns the cause.
func (r *Rate) Wait(ctx context.Context, n int) error {
	if r.PerSecond <= 0 {
		return nil
	}
	now := time.Now()
	r.mu.Lock()
	if oldest := now.Add(-rateSlack); r.free.Before(oldest) {
		r.free = oldest
	}
	r.free = r.free.Add(time.Duration(float64(n) / float64(r.PerSecond) * float64(time.Second)))
	d := r.free.Sub(now)
	r.mu.Unlock()
	if d <= 0 {
		return nil
	}
	return wait.Pause(ctx, nil, d)
}

// Reader limits the rate at which from is read. Reads fail once ctx is done.
func (r *Rate) Reader(ctx context.Context, from io.Reader) io.Reader {
	return &pacedReader{ctx, from, r}
}

type pacedReader struct {
	ctx  context.Context
	r    io.Reader
	rate *Rate
}

func (p *pacedReader) Read(b []byte) (int, error) {
	n, err := p.r.Read(b)
	if err == nil {
		_ = p.rate.Wait(p.ctx, n) // fails only if ctx is done
		err = kv.Ended(p.ctx)
	}
	if err != nil {
		return 0, err
	}
	return n, nil
}
