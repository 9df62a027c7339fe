package system

import (
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"syscall"
	"time"

	"github.com/replkv/replkv/bench/load"
)

// steady runs a load in intervals, and prints a line for each of them. It returns the result for
// the last interval, and a few additional metrics, such as the longest pause in any interval.
func steady(spec load.Spec, dir string, w io.Writer) (load.Measure, map[string]float64) {
	spec.Intervals = max(16, int(spec.Duration/time.Minute))
	interval := spec.Duration / time.Duration(spec.Intervals)
	var first, last columns
	var longest float64
	n := 0
	row := func(name any, c columns, decimals int) string {
		out := fmt.Sprintf("%10v", name)
		for i, width := range []int{9, 8, 10, 11, 8, 12, 9} {
			out += fmt.Sprintf("%*.*f", width, decimals, c[i])
		}
		return out
	}
	fmt.Fprintln(w, "     until   1000/s  p99 ms  pause ms  CPU us/op  RSS MB  written/op  disk MB  errors  others")
	spec.Report = func(m load.Measure) {
		n++
		last = columns{m.OpsPerSecond / 1000, m.P99Micros / 1000, m.PauseMicros / 1000, m.CPUSecondsPerKop * 1000, m.PeakRSSMB,
			m.WrittenPerOp, diskMB(dir)}
		if n == 1 {
			first = last
		}
		longest = max(longest, m.PauseMicros/1000)
		fmt.Fprintf(w, "%s %7d%8.2f\n", row((time.Duration(n)*interval).Round(time.Second/10), last, 1), m.Errors, m.OthersCPU)
	}
	m := load.Run(spec)
	var ratio columns
	for i := range ratio {
		ratio[i] = last[i] / first[i]
	}
	fmt.Fprintf(w, "%s\nlongest pause: %.0f ms\n", row("last/first", ratio, 2), longest)
	return m, map[string]float64{"first_ops_per_s": first[0] * 1000, "longest_pause_ms": longest, "disk_mb": last[6]}
}

// columns contains the values for one interval, in the order in which they are printed.
type columns [7]float64

// diskMB returns how much disk space the files below dir take up. A file with several hard links,
// as in a checkpoint, is counted once.
func diskMB(dir string) float64 {
	seen := map[uint64]bool{}
	blocks := int64(0)
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil {
			return nil // the system may remove files at any time
		}
		if info, err := d.Info(); err == nil {
			if st, ok := info.Sys().(*syscall.Stat_t); ok && !seen[st.Ino] {
				seen[st.Ino] = true
				blocks += st.Blocks
			}
		}
		return nil
	})
	return float64(blocks) * 512 / 1e6
}
