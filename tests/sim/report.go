package sim

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// again returns two commands. The first runs the seed again, which usually reproduces the failure.
// The second replays the run exactly.
func (r *run) again() string {
	s := fmt.Sprintf("REPLKV_SIM_SEED=%d REPLKV_SIM_LENGTH=%v", r.cfg.Seed, r.cfg.Length)
	if r.cfg.Profile != "" {
		s += fmt.Sprintf(" REPLKV_SIM_PROFILE=%q", r.cfg.Profile)
	}
	s += " go -C tests/sim test -run '^TestSim$' ."
	repeat := fmt.Sprintf("go -C tests/sim run ./cmd/replay -seed %d -length %v", r.cfg.Seed, r.cfg.Length)
	if r.cfg.Profile != "" {
		repeat += fmt.Sprintf(" -profile %q", r.cfg.Profile)
	}
	return s + "\nor, if that passes: " + repeat + " (it gives the same result each time; -schedule with any word selects another order)"
}

// maxShown limits how much of a timeline is printed. The report file contains all of it.
const maxShown = 60_000

// report prints the failures and everything that led up to them.
func (r *run) report(t *testing.T) {
	t.Helper()
	if !r.failed() {
		t.Logf("seed %d: %v: %v", r.cfg.Seed, &r.plan, r.cover.by)
		if !r.cfg.Keep {
			return
		}
	}
	var b strings.Builder
	fmt.Fprintf(&b, "seed %d: %v\nAgain: %s\n", r.cfg.Seed, &r.plan, r.again())
	for _, f := range r.failures {
		fmt.Fprintf(&b, "FAILED: %s\n", f)
	}
	head := b.String()
	fmt.Fprintf(&b, "\nThe nemesis:\n%s\nWhat the members did:\n%s\nThe history:\n", r.log.all("nemesis"), r.log.all(""))
	if r.load != nil {
		r.load.WriteHistory(&b)
	}
	name := filepath.Join(r.cfg.Out, fmt.Sprintf("replkv-sim-%d.txt", r.cfg.Seed))
	if err := os.WriteFile(name, []byte(b.String()), 0o644); err != nil {
		t.Logf("could not write the complete report: %v", err)
	}
	if !r.failed() {
		t.Logf("the report is in %s", name)
		return
	}
	timeline := r.log.all("")
	if len(timeline) > maxShown {
		timeline = timeline[:maxShown] + "... (cut here)\n"
	}
	t.Errorf("%s\nThe nemesis:\n%s\nWhat the members did:\n%s\nWith the history of all operations: %s", head, r.log.all("nemesis"), timeline, name)
}
