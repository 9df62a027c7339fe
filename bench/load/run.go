package load

import (
	"context"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"
)

// A Spec describes a run.
type Spec struct {
	Callers  int
	Warmup   time.Duration // how long the same load runs before the measurement begins
	Duration time.Duration // how long the measurement lasts
	Op       func(ctx context.Context, c *Caller) error
	// Think is the mean of a random pause before each operation, so that the operations arrive
	// independently instead of in lockstep. It is optional.
	Think time.Duration

	// Intervals is the number of equal parts into which Duration is divided. They are measured
	// separately, without pausing the callers. Report is called with the result of each part. Both
	// fields are optional.
	Intervals int
	Report    func(Measure)
}

// A Caller executes one operation at a time.
type Caller struct {
	Index int
	Rand  *rand.Rand

	mu sync.Mutex // guards tally, which Run reads while the caller continues
	tally
}

// A tally contains one caller's results in an interval.
type tally struct {
	latency  Histogram
	ops      int64
	errors   int64
	firstErr error
}

// timeout is how long an operation may continue after the end of a run.
const timeout = 15 * time.Second

// backoff is how long a caller waits after an error. Otherwise, the callers would take all CPU time
// from a system that refuses operations.
const backoff = 100 * time.Millisecond

// Run executes Op with the given number of callers. It returns the result for the time between the
// warm-up and the end of the run, or for the last interval if there are several.
func Run(spec Spec) Measure {
	runtime.GC()
	debug.FreeOSMemory() // so that the measured peak only includes this run
	callers := newCallers(spec.Callers)
	intervals := max(spec.Intervals, 1)
	interval := spec.Duration / time.Duration(intervals)
	begin := time.Now().Add(spec.Warmup)
	end := begin.Add(time.Duration(intervals) * interval)
	p := &pauses{begin: begin, end: end}
	var wg sync.WaitGroup
	for _, c := range callers {
		wg.Go(func() {
			for until := begin.Add(interval); !until.After(end); until = until.Add(interval) {
				c.loop(&spec, p, until)
			}
		})
	}
	time.Sleep(time.Until(begin))
	var m Measure
	resetPeak()
	before := usage()
	for until := begin.Add(interval); !until.After(end); until = until.Add(interval) {
		time.Sleep(time.Until(until))
		after := usage()
		if until.Equal(end) {
			wg.Wait()
		}
		m = sum(callers, interval, before, after)
		m.PauseMicros = micros(p.take())
		if spec.Report != nil {
			spec.Report(m)
		}
		resetPeak()
		before = after
	}
	return m
}

// loop repeats the operation until the given time. Only operations that end during the run are counted.
// However, the latencies include operations that were interrupted by the end of the run, so that a
// stall at the end is visible.
func (c *Caller) loop(spec *Spec, p *pauses, until time.Time) {
	// Each caller has its own context. If they shared one, a system that derives new contexts from it
	// would make all callers contend for a single lock. dragonboat requires a deadline, while etcd and
	// replkv set their own if there is none.
	ctx, cancel := context.WithDeadline(context.Background(), until.Add(timeout))
	defer cancel()
	for start := time.Now(); start.Before(until); {
		if spec.Think > 0 {
			time.Sleep(min(time.Duration(c.Rand.ExpFloat64()*float64(spec.Think)), time.Until(until)))
			if start = time.Now(); !start.Before(until) {
				return
			}
		}
		err := spec.Op(ctx, c)
		now := time.Now()
		if now.After(p.begin) {
			c.record(err, now.Sub(start), now.Before(p.end))
			if err == nil {
				p.succeeded(now)
			}
		}
		if err != nil {
			time.Sleep(backoff)
			now = time.Now()
		}
		start = now
	}
}

func (c *Caller) record(err error, d time.Duration, inTime bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case err != nil:
		c.errors++
		if c.firstErr == nil {
			c.firstErr = err
		}
		return
	case inTime:
		c.ops++
	}
	c.latency.Record(d)
}

// pauses finds the longest time without a successful operation.
type pauses struct {
	begin, end time.Time    // of the measurement
	last       atomic.Int64 // when an operation last succeeded, in nanoseconds since begin
	longest    atomic.Int64
}

func (p *pauses) succeeded(now time.Time) {
	at := int64(now.Sub(p.begin))
	last := p.last.Swap(at)
	if last > int64(p.end.Sub(p.begin)) {
		return // callers do not start new operations after the end
	}
	for longest := p.longest.Load(); at-last > longest && !p.longest.CompareAndSwap(longest, at-last); {
		longest = p.longest.Load()
	}
}

// take returns the longest pause since it was last called.
func (p *pauses) take() time.Duration { return time.Duration(p.longest.Swap(0)) }

// Each calls op once for every i from 0 to n-1, using the given number of concurrent callers. It
// returns the first error.
func Each(ctx context.Context, callers, n int, op func(ctx context.Context, i int, rng *rand.Rand) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wg sync.WaitGroup
	for c := range callers {
		wg.Go(func() {
			rng := rand.New(rand.NewPCG(uint64(c), 7))
			for i := c; i < n && ctx.Err() == nil; i += callers {
				if err := op(ctx, i, rng); err != nil {
					cancel(err)
					return
				}
			}
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}
