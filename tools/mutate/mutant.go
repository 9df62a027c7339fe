package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// mutant is a bug to be planted. It replaces old with new in a production file, which must contain
// old exactly once.
type mutant struct {
	name     string
	file     string // relative to the root of the module
	old, new string
	by       trial
}

// trial describes the test that must detect a bug, and how the test reports it.
type trial struct {
	pkg     string // relative to the root; "" means tests/sim
	run     string // pattern of test names; "" means TestSim
	profile string // profile of faults in the simulation; "" means that the seed chooses
	seed    uint64 // a seed that has caught the bug; with -hints, it is tried first
	why     string // pattern for the line that reports the failure
}

func (t trial) sim() bool { return t.pkg == "" }

func (t trial) String() string {
	switch {
	case !t.sim():
		return fmt.Sprintf("%s in %s", t.run, t.pkg)
	case t.profile != "":
		return fmt.Sprintf("the simulation, profile %q", t.profile)
	}
	return "the simulation"
}

// patched returns the content of the mutated file.
func (m *mutant) patched(root string) (string, error) {
	b, err := os.ReadFile(filepath.Join(root, m.file))
	if err != nil {
		return "", err
	}
	if n := strings.Count(string(b), m.old); n != 1 || m.old == m.new {
		return "", fmt.Errorf("the code has changed, so update the table: %s should contain this text once, but contains it %d times:\n%s", m.file, n, m.old)
	}
	return strings.Replace(string(b), m.old, m.new, 1), nil
}
