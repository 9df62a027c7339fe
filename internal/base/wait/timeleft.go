package wait

import (
	"context"
	"math"
	"time"
)

// TimeLeft returns the time until the deadline of ctx, or until that of limit if ctx has none.
// Without either, it returns the longest duration.
func TimeLeft(ctx, limit context.Context) time.Duration {
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline, ok = limit.Deadline()
	}
	if !ok {
		return math.MaxInt64
	}
	return time.Until(deadline)
}
