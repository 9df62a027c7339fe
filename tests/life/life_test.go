package life

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/testkit/process"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// childVariable is set in the process that runs a life.
const childVariable = "REPLKV_LIFE_CHILD"

// form is how long a life runs, and how it is measured.
type form struct {
	span    time.Duration // of virtual time under the workload
	samples int
	rest    bool // whether the state is measured again after an hour without writes
	timed   bool // whether CPU time is judged, which depends on the load of the machine
}

// formOf returns the form that REPLKV_LIFE selects.
func formOf(t *testing.T, l life) form {
	switch v := os.Getenv("REPLKV_LIFE"); v {
	case "":
		// Samples are so frequent that some in each fifth contain no flush and no base of the
		// archive.
		if l.members > 1 {
			return form{span: 5 * time.Minute, samples: 30}
		}
		return form{span: 75 * time.Minute, samples: 75, rest: true}
	case "full":
		if l.members > 1 { // the second scrub is due after 24 hours
			return form{span: 25 * time.Hour, samples: 200, rest: true, timed: true}
		}
		return form{span: 7 * 24 * time.Hour, samples: 200, rest: true, timed: true}
	default:
		span, err := time.ParseDuration(v)
		if err != nil || span < 4*time.Hour { // each sample needs a step of the slowest life
			t.Fatalf("REPLKV_LIFE is %q, but must be \"full\" or a duration of at least 4h", v)
		}
		return form{span: span, samples: 200, rest: true, timed: true}
	}
}

func TestLives(t *testing.T) {
	sweep.Heavy(t)
	for _, l := range lives {
		t.Run(l.name, func(t *testing.T) {
			f := formOf(t, l)
			if os.Getenv(childVariable) == "" {
				t.Parallel()
				runInChild(t)
				return
			}
			synctest.Test(t, func(t *testing.T) {
				r := live(t, l, f)
				t.Log(r)
				for _, problem := range judge(r) {
					t.Error(problem)
				}
			})
		})
	}
}

// runInChild runs the test t in a new process, so that no other life affects its CPU time and heap.
func runInChild(t *testing.T) {
	cmd := exec.Command(os.Args[0], "-test.v", "-test.run=^"+strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^")+"$")
	if end, ok := t.Deadline(); ok {
		// The child times out first, so that it prints its goroutines and does not outlive this
		// process.
		cmd.Args = append(cmd.Args, "-test.timeout="+max(time.Until(end)*19/20, time.Millisecond).String())
	}
	// With more processors, most of the CPU time goes into waking threads whenever the clock
	// advances.
	cmd.Env = append(os.Environ(), childVariable+"=1", "GOMAXPROCS=1")
	var out process.Log
	cmd.Stdout, cmd.Stderr = &out, &out
	p, err := process.Start(cmd)
	check(t, err)
	err = p.Wait()
	t.Logf("%v of CPU time\n%s", (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Round(time.Millisecond), out.String())
	check(t, err)
	if !strings.Contains(out.String(), "--- PASS: "+t.Name()) {
		t.Error("the child did not run the life")
	}
}

// live runs a life and records its costs.
func live(t *testing.T, l life, f form) record {
	w := openWorld(t, l, f)
	r := record{timed: f.timed, retention: w.retention}
	step, stop := l.begin(w)
	m := newMeter(w)
	began, steps := time.Now(), 0
	for i := 1; i <= f.samples; i++ {
		for time.Since(began) < f.span*time.Duration(i)/time.Duration(f.samples) {
			step(steps)
			steps++
			time.Sleep(time.Until(began.Add(time.Duration(steps) * l.every)))
		}
		r.samples = append(r.samples, m.sample())
	}
	if stop != nil {
		stop()
	}
	if f.rest {
		time.Sleep(time.Hour)
		r.rested = &rested{state: m.sample().state, live: w.liveBytes()}
	}
	w.checkHealth(f)
	return r
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
