package transfer

import (
	"context"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
)

// Rate is a token bucket for bytes. Callers reserve their bytes in the order of their calls, and
// then wait without holding a lock.
type Rate struct {
	PerSecond int64   // no limit if zero or negative
	Demand    *Demand // if set, there is no limit while the member is idle

	transfers atomic.Int32 // how many members are being sent the state

	mu   sync.Mutex // protects free
	free time.Time  // when all bytes reserved so far will have been sent
}

// busyPerSecond is the default rate at which a member sends its state while it has callers.
const busyPerSecond = 32 << 20

// NewSendRate returns the rate for a Config.SnapshotRateBytes.
func NewSendRate(configured int64, d *Demand) *Rate {
	if configured != 0 {
		return &Rate{PerSecond: configured}
	}
	return &Rate{PerSecond: busyPerSecond, Demand: d}
}

// rateSlack limits how much lost time a late or idle sender may make up for. Timers fire a
// millisecond or two late, so less slack would lower the rate. More would allow the very bursts
// that the limit is meant to prevent.
const rateSlack = 20 * time.Millisecond

// Wait returns nil once n more bytes may be sent. If ctx is done first, it returns the cause.
func (r *Rate) Wait(ctx context.Context, n int) error {
	if r.PerSecond <= 0 || r.lifted() {
		return nil
	}
	end := r.reserve(n)
	for d := time.Until(end); d > 0 && !r.lifted(); d = time.Until(end) {
		if r.Demand != nil {
			d = min(d, quietTime/2)
		}
		if err := wait.Pause(ctx, nil, d); err != nil {
			return err
		}
	}
	return nil
}

// reserve returns when n more bytes will have been sent.
func (r *Rate) reserve(n int) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	if oldest := time.Now().Add(-rateSlack); r.free.Before(oldest) {
		r.free = oldest
	}
	r.free = r.free.Add(time.Duration(float64(n) / float64(r.PerSecond) * float64(time.Second)))
	return r.free
}

// lifted reports whether the member is idle, and then forgets all reservations.
func (r *Rate) lifted() bool {
	if r.Demand == nil || !r.Demand.Idle() {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.free = time.Time{}
	return true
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

// BeginTransfer notes that a member is being sent the state, until end is called.
func (r *Rate) BeginTransfer() (end func()) {
	r.transfers.Add(1)
	return func() { r.transfers.Add(-1) }
}

// yieldingShare is the part of the rate that is left to a reader that yields. If it got nothing, its
// upload would time out, and a member whose transfers never succeed would stop it for good.
const yieldingShare = 16

// Yielding returns a reader that leaves most of the rate to transfers whenever mayWait returns true.
// It must still be passed to Reader.
func (r *Rate) Yielding(ctx context.Context, from io.Reader, mayWait func() bool) io.Reader {
	share := &Rate{PerSecond: r.PerSecond / yieldingShare, Demand: r.Demand}
	return &yieldingReader{from: from, slowly: share.Reader(ctx, from), yields: func() bool { return r.transfers.Load() > 0 && mayWait() }}
}

type yieldingReader struct {
	from, slowly io.Reader
	yields       func() bool
}

func (y *yieldingReader) Read(b []byte) (int, error) {
	if y.yields() {
		return y.slowly.Read(b)
	}
	return y.from.Read(b)
}
