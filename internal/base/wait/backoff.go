package wait

import (
	"context"
	"math/rand/v2"
	"time"
)

// Backoff is a pause that doubles from First up to Most. Each is up to a quarter shorter, so that
// callers that have failed together do not return together.
type Backoff struct {
	First, Max time.Duration
	last       time.Duration
}

// Pause waits for the next pause, or until ctx is done.
func (b *Backoff) Pause(ctx context.Context) error {
	b.last = min(max(2*b.last, b.First), b.Max)
	return Pause(ctx, nil, b.last-rand.N(b.last/4+1))
}

// Reset begins with First again.
func (b *Backoff) Reset() { b.last = 0 }
