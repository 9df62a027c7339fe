package busy

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
)

// requestWaits is twice the number of times that a request and its answer wait for a processor if
// both processes are busy.
const requestWaits = 8

// VoteTrips is how many allowances a vote needs, because each of its syncs may wait for a processor
// too.
const VoteTrips = 2

// allowance returns how much longer than usual to wait for a peer that is as busy as this process.
func allowance(latency, limit time.Duration) time.Duration {
	if latency < longLatency {
		return 0
	}
	return min(requestWaits*latency, limit)
}

// MeasureAllowance is like Meter.Allowance, for a caller that rarely needs it. It takes one sample.
func MeasureAllowance(limit time.Duration) time.Duration { return allowance(process.measure(), limit) }

// Meter knows a member's recent scheduling latencies. A nil Meter allows nothing. It is safe for
// concurrent use.
type Meter struct {
	limit, memory time.Duration
	measure       func() time.Duration

	sampling atomic.Pointer[time.Time] // when the sample in progress is or was due, or nil

	mu      sync.Mutex // guards the field below
	longest []sample   // each is older and longer than the next
}

type sample struct {
	latency time.Duration
	at      time.Time
}

// NewMeter returns a Meter that allows at most most, and forgets a sample after memory. measure
// replaces the real measurement unless it is nil.
func NewMeter(limit, memory time.Duration, measure func() time.Duration) *Meter {
	return &Meter{limit: limit, memory: memory, measure: measure}
}

// Sample pauses, and then measures the latency once. It returns that, or by how much the pause was
// too long if that is more. One goroutine must call it in a loop.
func (m *Meter) Sample(ctx context.Context, pause time.Duration) (delay time.Duration, err error) {
	due := time.Now().Add(pause)
	m.sampling.Store(&due)
	defer m.sampling.Store(nil)
	if err := wait.Pause(ctx, nil, pause); err != nil {
		return 0, err
	}
	late := time.Since(due) // not remembered, because the whole process may have been suspended
	measure := m.measure
	if measure == nil {
		measure = process.measure
	}
	latency := measure()
	m.mu.Lock()
	defer m.mu.Unlock()
	kept := m.longest[:0]
	for _, s := range m.longest {
		if s.latency > latency && time.Since(s.at) < m.memory {
			kept = append(kept, s)
		}
	}
	m.longest = append(kept, sample{latency, time.Now()})
	return max(late, latency), nil
}

// Latency returns the longest recent latency. A sample that is overdue counts too, so that the
// start of a peak is noticed early.
func (m *Meter) Latency() (latency time.Duration) {
	if due := m.sampling.Load(); due != nil {
		latency = max(0, time.Since(*due))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.longest) > 0 {
		latency = max(latency, m.longest[0].latency)
	}
	return latency
}

// Now is like the function Now, but follows a replaced measurement.
func (m *Meter) Now() bool {
	if m == nil || m.measure == nil {
		return Now()
	}
	return m.Latency() >= longLatency
}

// Allowance returns how much longer than usual to wait for a peer. It is 0 unless the process is
// busy.
func (m *Meter) Allowance() time.Duration {
	if m == nil {
		return 0
	}
	return allowance(m.Latency(), m.limit)
}

// Allow adds the allowance to the time that a peer has for an answer. It is not for a limit that a
// user has set, or on which a guarantee depends.
func (m *Meter) Allow(timeout time.Duration) time.Duration { return timeout + m.Allowance() }

// WithTimeout returns a context that ends after timeout and the allowance for some round trips. It
// reads the allowance when the time is up, so it also covers a peak that begins meanwhile. Its
// cause is then context.DeadlineExceeded, but its error may be context.Canceled, and its Deadline
// is the latest possible one.
//
// A request that must connect first gets three allowances.
func (m *Meter) WithTimeout(ctx context.Context, timeout time.Duration, trips int) (context.Context, context.CancelFunc) {
	if m == nil {
		return context.WithTimeout(ctx, timeout)
	}
	end := time.Now().Add(timeout)
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(timeout, func() {
		for ctx.Err() == nil {
			left := time.Until(end) + time.Duration(trips)*m.Allowance()
			if left <= 0 {
				cancel(context.DeadlineExceeded)
			}
			wait.Pause(ctx, nil, min(left, timeout))
		}
	})
	return endsBy{ctx, end.Add(time.Duration(trips) * m.limit)}, func() { timer.Stop(); cancel(nil) }
}

// endsBy reports a deadline for a context that will be canceled by then.
type endsBy struct {
	context.Context
	end time.Time
}

func (c endsBy) Deadline() (time.Time, bool) {
	if end, ok := c.Context.Deadline(); ok && end.Before(c.end) {
		return end, true
	}
	return c.end, true
}
