package sim

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/replkv/replkv/tests/sim/lifecycle"
)

// ProfileLifecycle replaces the nemesis and the workloads with the whole life of a deployment (package lifecycle).
const ProfileLifecycle = "lifecycle"

// live runs the life, inside the bubble.
func (r *run) live() error {
	plan := lifecycle.NewPlan(r.cfg.Seed)
	for _, n := range r.cfg.Steps {
		if n < 0 || n >= plan.Len() {
			return fmt.Errorf("there is no step %d: this seed has the steps 0 to %d", n, plan.Len()-1)
		}
	}
	r.life = plan.Live(r.cfg.Steps, recorder{r})
	pause(context.Background(), teardown)
	if f := r.life.Failure; f != nil {
		return fmt.Errorf("%s: %s", f.Kind, f.Detail)
	}
	return nil
}

// shrink returns a run with fewer steps that fails as r has, or r itself.
func (r *run) shrink(t *testing.T) *run {
	shortest, first := r, r.life.Failure
	if first == nil || r.cfg.Steps != nil {
		return r
	}
	attempt := func(steps []int) (again *run, failsAlike bool) {
		runtime.GC() // a replay has turned the collector off
		again = newRun(r.cfg, r.plan)
		again.cfg.Steps = steps
		again.bubble(t)
		return again, again.life.Failure != nil && again.life.Failure.Kind == first.Kind
	}
	lifecycle.NewPlan(r.cfg.Seed).Shrink(first, func(steps []int) bool {
		again, fails := attempt(steps)
		if fails && !tracing() { // the order of goroutines varies, and a lucky failure would be hard to repeat
			again, fails = attempt(steps)
		}
		if fails {
			shortest = again
		}
		return fails
	})
	if shortest != r {
		t.Logf("the failure below has been shrunk. With all steps, the report is %s, and the command is: %s", r.save(t), r.again())
	}
	return shortest
}

// recorder implements lifecycle.Recorder.
type recorder struct{ r *run }

func (to recorder) Note(format string, args ...any) {
	to.r.log.add("nemesis", "%.300s", strings.ReplaceAll(fmt.Sprintf(format, args...), "\n", "; "))
}

func (to recorder) Count(name string) { to.r.count(name) }

func (to recorder) Log(member string) slog.Handler { return memberLog{log: to.r.log, who: member} }

// ParseSteps reads a value for Config.Steps, such as "0,2,5". It returns nil for "".
func ParseSteps(text string) (steps []int, _ error) {
	for _, word := range strings.FieldsFunc(text, func(c rune) bool { return c == ',' }) {
		n, err := strconv.Atoi(word)
		if err != nil {
			return nil, fmt.Errorf("sim: steps %q: %w", text, err)
		}
		steps = append(steps, n)
	}
	return steps, nil
}

func formatSteps(steps []int) string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(steps), "[]"), " ", ",")
}
