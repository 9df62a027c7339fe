package load

import (
	"cmp"
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

// Start lets callers repeat op in the background, without measuring it. A caller ends at its first
// error. The returned function waits for the operations in progress, and returns how many have
// succeeded, and one of the errors.
func Start(ctx context.Context, callers int, op func(context.Context, *Caller) error) (stop func() (ops int64, err error)) {
	var stopped atomic.Bool
	var wg sync.WaitGroup
	all := newCallers(callers)
	for _, c := range all {
		wg.Go(func() {
			for !stopped.Load() {
				if c.firstErr = op(ctx, c); c.firstErr != nil {
					return
				}
				c.ops++
			}
		})
	}
	return func() (ops int64, err error) {
		stopped.Store(true)
		wg.Wait()
		for _, c := range all {
			ops, err = ops+c.ops, cmp.Or(err, c.firstErr)
		}
		return ops, err
	}
}

func newCallers(n int) []*Caller {
	callers := make([]*Caller, n)
	for i := range callers {
		callers[i] = &Caller{Index: i, Rand: rand.New(rand.NewPCG(uint64(i), uint64(time.Now().UnixNano())))}
	}
	return callers
}

// Timed measures a fixed amount of work: fn, which executes ops operations. The result has no
// latencies.
func Timed(ops int, fn func()) Measure {
	resetPeak()
	before, began := usage(), time.Now()
	fn()
	took := time.Since(began)
	return sum([]*Caller{{tally: tally{ops: int64(ops)}}}, took, before, usage())
}
