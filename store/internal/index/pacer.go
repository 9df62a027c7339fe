package index

import (
	"context"
	"time"

	"github.com/replkv/replkv/internal/base/busy"
	"github.com/replkv/replkv/internal/base/wait"
)

// pacer limits a loop to a part of a processor. If background work occupies all processors, Go runs
// the goroutines of callers only every 10 ms.
type pacer struct {
	ctx   context.Context
	began time.Time
	ratio float64 // of rest to work
}

// newPacer returns a pacer for a third of a processor.
func newPacer(ctx context.Context) *pacer { return &pacer{ctx, time.Now(), 2} }

// unpaced returns a pacer for work that must keep up with the writes.
func unpaced(ctx context.Context) *pacer { return &pacer{ctx: ctx} }

// rest sleeps if the loop has worked for a while. It returns the cause once the context is done.
func (p *pacer) rest() error {
	if worked := time.Since(p.began); worked >= time.Millisecond && p.ratio > 0 && !busy.Now() { // in a peak, Go shares out the processors
		wait.Pause(p.ctx, nil, time.Duration(p.ratio*float64(min(worked, 50*time.Millisecond))))
		p.began = time.Now()
	}
	return context.Cause(p.ctx)
}
