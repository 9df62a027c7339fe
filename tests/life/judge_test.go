package life

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

const (
	// maxLogBytes is the bound of docs/internals/storage.md: the defaults of SnapshotLogBytes and
	// TrailingLogBytes, and the files that are kept for reuse.
	maxLogBytes = (64 + 16 + 64) << 20
	// stateAllowance is what a state may take beyond twice its live data.
	stateAllowance = 16e6
	// maxFilesSoon bounds the files of a short life.
	maxFilesSoon = 100
)

// maxArchiveAge returns how old an object may be. An archive keeps the newest base that is older
// than the retention. It writes a base after half of the retention, and deletes after a quarter of
// it.
func maxArchiveAge(retention time.Duration) time.Duration {
	const maxLoss = 5 * time.Second // the default, within which the uploader notices that either is due
	return retention + min(retention/2, 24*time.Hour) + min(retention/4, time.Hour) + maxLoss
}

// judge returns the bounds that a life has exceeded. It compares the last fifth with the second,
// because caches and the history fill during the first.
func judge(r record) (problems []string) {
	fail := func(format string, args ...any) { problems = append(problems, fmt.Sprintf(format, args...)) }
	grows := func(f figure, by func([]float64) float64, most float64) {
		second, last := r.values(f, 2), r.values(f, 5)
		if len(second) == 0 || len(last) == 0 {
			fail("%s: too few samples without a scrub", f.name)
		} else if by(last) > most*by(second) {
			fail("%s: it grew from %.4g to %.4g, which is more than %v times", f.name, by(second), by(last), most)
		}
	}
	grows(heapFigure, median, 1.5)
	grows(goroutinesFigure, median, 1.5)
	if r.timed {
		grows(openFilesFigure, median, 1.5)
		grows(filesFigure, median, 1.5)
		grows(cpuFigure, median, 2)
	} else {
		// A short sample either contains a burst of background work or does not. A median would
		// jump between the two kinds, but a cost that grows with the uptime also raises the
		// cheapest sample.
		grows(allocatedFigure, slices.Min[[]float64], 2)
		// The number of files rises with each flush and falls with each merge. A short life sees
		// one such cycle at most.
		for _, f := range []figure{openFilesFigure, filesFigure} {
			if last := r.values(f, 5); len(last) > 0 && median(last) > maxFilesSoon {
				fail("%s: there are %v, but the bound of a short life is %d", f.name, median(last), maxFilesSoon)
			}
		}
	}
	var log int64
	var age time.Duration
	for _, s := range r.samples {
		log, age = max(log, s.log), max(age, s.archiveAge)
	}
	if log > maxLogBytes {
		fail("log: it reached %d bytes, but its bound is %d", log, maxLogBytes)
	}
	if age > maxArchiveAge(r.retention) {
		fail("archive: it kept an object for %v, with a retention of %v", age, r.retention)
	}
	if r.rested != nil && r.rested.state > 2*r.rested.live+stateAllowance {
		fail("state: it takes %d bytes an hour after the last write, for %d bytes of live data", r.rested.state, r.rested.live)
	}
	return problems
}

func TestJudge(t *testing.T) {
	// from changes the samples from the one with the index i on. The last fifth begins at 20.
	from := func(i int, change func(*sample)) func(*record) {
		return func(r *record) {
			for j := i; j < len(r.samples); j++ {
				change(&r.samples[j])
			}
		}
	}
	for _, c := range []struct {
		name   string
		change func(*record)
		want   string // the beginning of the only problem
	}{
		{"at every bound", from(20, func(s *sample) {
			*s = sample{cpu: 200, heap: 150, goroutines: 150, openFiles: 150, files: 150, log: maxLogBytes, archiveAge: 7 * time.Hour}
		}), ""},
		{"warm-up", func(r *record) { clear(r.samples[:5]) }, ""},
		{"spikes", from(23, func(s *sample) { s.heap = 1000 }), ""},
		{"heap", from(20, func(s *sample) { s.heap = 151 }), "heap"},
		{"goroutines", from(20, func(s *sample) { s.goroutines = 151 }), "goroutines"},
		{"open files", from(20, func(s *sample) { s.openFiles = 151 }), "open files"},
		{"files", from(20, func(s *sample) { s.files = 151 }), "files"},
		{"CPU", from(20, func(s *sample) { s.cpu = 201 }), "CPU"},
		{"scrubs", from(21, func(s *sample) { s.cpu, s.scrubbed = 1000, true }), ""},
		{"only scrubs", from(20, func(s *sample) { s.scrubbed = true }), "CPU"},
		{"short form", func(r *record) {
			r.timed = false
			from(20, func(s *sample) { s.cpu, s.allocated = 1000, 201 })(r)
		}, "allocated"},
		{"files in the short form", func(r *record) {
			r.timed = false
			from(0, func(s *sample) { s.files = maxFilesSoon + 1 })(r)
		}, "files"},
		{"bursts in the short form", func(r *record) {
			r.timed = false
			from(21, func(s *sample) { s.allocated = 1000 })(r)
		}, ""},
		{"log", func(r *record) { r.samples[0].log = maxLogBytes + 1 }, "log"},
		{"archive", func(r *record) { r.samples[12].archiveAge = 7*time.Hour + time.Minute }, "archive"},
		{"state", func(r *record) { r.rested.state++ }, "state"},
	} {
		r := record{timed: true, retention: 4 * time.Hour, rested: &rested{state: 18e6, live: 1e6}}
		for range 25 {
			r.samples = append(r.samples, sample{cpu: 100, allocated: 100, heap: 100, goroutines: 100, openFiles: 100, files: 100})
		}
		c.change(&r)
		got := judge(r)
		if c.want == "" && len(got) > 0 || c.want != "" && (len(got) != 1 || !strings.HasPrefix(got[0], c.want)) {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
