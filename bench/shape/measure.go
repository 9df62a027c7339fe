package shape

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/replkv/replkv/bench/load"
)

// op is an operation that callers repeat.
type op = func(context.Context, *load.Caller) error

// loop measures callers that repeat an operation for -duration. With -intervals, it reports each
// part, and returns the last one. Otherwise, it warms up first.
func (r *run) loop(what string, callers int, do op) load.Measure {
	if r.ctx.Err() != nil {
		return load.Measure{}
	}
	defer r.profiled()()
	spec := load.Spec{Callers: callers, Think: r.think, Warmup: r.duration / 5, Duration: r.duration, Intervals: r.intervals, Op: do}
	var parts []load.Measure
	if r.intervals > 1 {
		spec.Warmup, spec.Report = 0, func(m load.Measure) {
			parts = append(parts, m)
			r.report(fmt.Sprint(what, " part=", len(parts)), m, against("first", m, parts[0]))
		}
	}
	return load.Run(spec)
}

// timed measures fn, which executes ops operations.
func (r *run) timed(ops int, fn func()) load.Measure {
	if r.ctx.Err() != nil {
		return load.Measure{}
	}
	defer r.profiled()()
	return load.Timed(ops, fn)
}

// report prints a measurement, followed by more figures.
func (r *run) report(what string, m load.Measure, more ...string) {
	s := fmt.Sprintf("ops/s=%.0f cpu_us/op=%.1f", m.OpsPerSecond, m.CPUSecondsPerKop*1000)
	if m.MaxMicros > 0 {
		s += fmt.Sprintf(" p50_ms=%.2f p99_ms=%.2f", m.P50Micros/1000, m.P99Micros/1000)
	} else {
		s += fmt.Sprintf(" wall_s=%.3f", m.Seconds)
	}
	s += fmt.Sprintf(" rss_MB=%.0f", m.PeakRSSMB)
	if m.Seconds >= 0.2 { // the kernel counts in steps of 10 ms
		s += fmt.Sprintf(" others=%.2f", m.OthersCPU)
	}
	if m.Errors > 0 {
		more = append(more, fmt.Sprintf("errors=%d (%s)", m.Errors, m.FirstError))
		r.refused = fmt.Errorf("%s: %s", what, m.FirstError)
	}
	r.print(what, strings.Join(append([]string{s}, more...), " "))
}

func (r *run) print(what, figures string) {
	if r.ctx.Err() == nil {
		fmt.Fprintf(r.out, "%s %s | %s\n", r.label, what, strings.TrimSpace(figures))
	}
}

// against compares a measurement with an earlier one of the given name.
func against(name string, m, earlier load.Measure) string {
	return fmt.Sprintf("rate/%s=%.2f cpu/%[1]s=%.2[3]f", name, m.OpsPerSecond/earlier.OpsPerSecond, m.CPUSecondsPerKop/earlier.CPUSecondsPerKop)
}

// latencies collects durations beside a measurement.
type latencies struct {
	mu sync.Mutex
	h  load.Histogram
}

func (l *latencies) since(t time.Time) {
	d := time.Since(t)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.h.Record(d)
}

// take returns the figures, and begins again.
func (l *latencies) take(name string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := l.h
	if l.h = (load.Histogram{}); h.Count() == 0 {
		return ""
	}
	return fmt.Sprintf("%s_p50_ms=%.2f %[1]s_p99_ms=%.2[3]f", name, h.Quantile(0.5).Seconds()*1000, h.Quantile(0.99).Seconds()*1000)
}
