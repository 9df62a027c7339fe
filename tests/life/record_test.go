package life

import (
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// record is what was measured in a life.
type record struct {
	samples   []sample      // at equal intervals
	timed     bool          // whether CPU time is judged
	retention time.Duration // 0 without an archive
	rested    *rested       // nil if it was not measured
}

// rested holds the sizes an hour after the last write.
type rested struct{ state, live int64 }

// figure is one column of the samples.
type figure struct {
	name string
	unit float64
	work bool // it is a sum over the interval, so samples with a scrub are left out
	of   func(sample) int64
}

var (
	cpuFigure        = figure{"CPU ms", 1e6, true, func(s sample) int64 { return int64(s.cpu) }}
	allocatedFigure  = figure{"allocated MB", 1e6, true, func(s sample) int64 { return s.allocated }}
	heapFigure       = figure{"heap MB", 1e6, false, func(s sample) int64 { return s.heap }}
	goroutinesFigure = figure{"goroutines", 1, false, func(s sample) int64 { return s.goroutines }}
	openFilesFigure  = figure{"open files", 1, false, func(s sample) int64 { return s.openFiles }}
	filesFigure      = figure{"files", 1, false, func(s sample) int64 { return s.files }}
	stateFigure      = figure{"state MB", 1e6, false, func(s sample) int64 { return s.state }}
	logFigure        = figure{"log MB", 1e6, false, func(s sample) int64 { return s.log }}
	archiveFigure    = figure{"archive MB", 1e6, false, func(s sample) int64 { return s.archive }}
)

// values returns the sorted values of f in a fifth of the samples, counted from 1.
func (r record) values(f figure, fifth int) (v []float64) {
	for _, s := range r.samples[len(r.samples)*(fifth-1)/5 : len(r.samples)*fifth/5] {
		if !f.work || !s.scrubbed {
			v = append(v, float64(f.of(s))/f.unit)
		}
	}
	slices.Sort(v)
	return v
}

// median returns the median of sorted values, or 0 if there are none.
func median(v []float64) float64 {
	if len(v) == 0 {
		return 0
	}
	return (v[(len(v)-1)/2] + v[len(v)/2]) / 2
}

// String returns a table of the medians.
func (r record) String() string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprint(w, "\nmedian of fifth\t1\t2\t3\t4\t5\t\n")
	for _, f := range []figure{cpuFigure, allocatedFigure, heapFigure, goroutinesFigure, openFilesFigure, filesFigure, stateFigure, logFigure, archiveFigure} {
		fmt.Fprintf(w, "%s\t", f.name)
		for fifth := 1; fifth <= 5; fifth++ {
			fmt.Fprintf(w, "%.4g\t", median(r.values(f, fifth)))
		}
		fmt.Fprintln(w)
	}
	w.Flush()
	if r.rested != nil {
		fmt.Fprintf(&b, "an hour after the last write: %.1f MB of state for %.1f MB of live data", float64(r.rested.state)/1e6, float64(r.rested.live)/1e6)
	}
	return b.String()
}
