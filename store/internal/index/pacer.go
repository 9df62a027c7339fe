package index

import (
	"context"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
)

// pacer limits a loop to a third of a processor. If background work occupies all processors, Go runs
// the goroutines of callers only every 10 ms.
type pacer struct {
	ctx    context.Context
	began  time.Time
	urgent bool // it never sleeps
}

func newPacer(ctx context.Context) *pacer { return &pacer{ctx: ctx, began: time.Now()} }

// unpaced returns a pacer for work that must keep up with the writes.
func unpaced(ctx context.Context) *pacer { return &pacer{ctx: ctx, urgent: true} }

// rest sleeps if the loop has worked for a while. It returns the cause once the context is done.
func (p *pacer) rest() error {
	if worked := time.Since(p.began); worked >= time.Millisecond && !p.urgent {
		wait.Pause(p.ctx, nil, 2*min(worked, 50*time.Millisecond))
		p.began = time.Now()
	}
	return context.Cause(p.ctx)
}
