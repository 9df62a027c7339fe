package sim

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/replkv/replkv/tests/sim/lifecycle"
)

// again returns two commands. The first runs the seed again, which usually reproduces the failure.
// The second replays the run exactly.
func (r *run) again() string {
	env := fmt.Sprintf("REPLKV_SIM_SEED=%d", r.cfg.Seed)
	flags := fmt.Sprintf("-seed %d", r.cfg.Seed)
	add := func(name, value string) {
		env += fmt.Sprintf(" REPLKV_SIM_%s=%s", strings.ToUpper(name), value)
		flags += fmt.Sprintf(" -%s %s", name, value)
	}
	if r.cfg.Length != DefaultLength {
		add("length", r.cfg.Length.String())
	}
	if r.cfg.Profile != "" {
		add("profile", strconv.Quote(r.cfg.Profile))
	}
	if r.cfg.Steps != nil {
		add("steps", formatSteps(r.cfg.Steps))
	}
	return env + " go -C tests/sim test -run '^TestSim$' .\nor, if that passes: go -C tests/sim run ./cmd/replay " + flags +
		" (it gives the same result each time; -schedule with any word selects another order)"
}

// settings returns what the seed has chosen.
func (r *run) settings() fmt.Stringer {
	if r.cfg.Profile == ProfileLifecycle {
		return lifecycle.NewPlan(r.cfg.Seed)
	}
	return &r.plan
}

// maxShown limits how much of a timeline is printed. The report file contains all of it.
const maxShown = 60_000

// report prints the failures and everything that led up to them.
func (r *run) report(t *testing.T) {
	t.Helper()
	if !r.failed() {
		t.Logf("seed %d: %v: %v", r.cfg.Seed, r.settings(), r.cover.by)
		if !r.cfg.Keep {
			return
		}
	}
	head, name := r.head(), r.save(t)
	if !r.failed() {
		t.Logf("the report is in %s", name)
		return
	}
	if r.cfg.Profile == ProfileLifecycle { // the logs of a whole life would bury its steps
		t.Errorf("%s\n%s\nWith the members' logs: %s", head, r.log.all("nemesis"), name)
		return
	}
	timeline := r.log.all("")
	if len(timeline) > maxShown {
		timeline = timeline[:maxShown] + "... (cut here)\n"
	}
	t.Errorf("%s\nThe nemesis:\n%s\nWhat the members did:\n%s\nWith the history of all operations: %s", head, r.log.all("nemesis"), timeline, name)
}

// head returns the settings, the commands and the failures.
func (r *run) head() string {
	var b strings.Builder
	fmt.Fprintf(&b, "seed %d: %v\nAgain: %s\n", r.cfg.Seed, r.settings(), r.again())
	for _, f := range r.failures {
		fmt.Fprintf(&b, "FAILED: %s\n", f)
	}
	return b.String()
}

// save writes the complete report, and returns the name of its file.
func (r *run) save(t *testing.T) (name string) {
	var b strings.Builder
	fmt.Fprintf(&b, "%s\nThe nemesis:\n%s\nWhat the members did:\n%s\nThe history:\n", r.head(), r.log.all("nemesis"), r.log.all(""))
	if r.load != nil {
		r.load.WriteHistory(&b)
	}
	name = fmt.Sprintf("replkv-sim-%d", r.cfg.Seed)
	if r.cfg.Steps != nil {
		name += "-steps"
	}
	name = filepath.Join(r.cfg.Out, name+".txt")
	if err := os.WriteFile(name, []byte(b.String()), 0o644); err != nil {
		t.Logf("could not write the complete report: %v", err)
	}
	return name
}
