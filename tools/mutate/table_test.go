package main

import (
	"regexp"
	"testing"
)

// TestTable checks that each mutant still matches the code.
func TestTable(t *testing.T) {
	names := map[string]bool{}
	for _, m := range mutants {
		if _, err := m.patched("../.."); err != nil {
			t.Errorf("%s: %v", m.name, err)
		}
		if names[m.name] {
			t.Errorf("two mutants have the name %q", m.name)
		}
		names[m.name] = true
		if _, err := regexp.Compile(m.by.why); err != nil || m.by.why == "" {
			t.Errorf("%s: missing or invalid pattern for the test's message: %v", m.name, err)
		}
		if !m.by.sim() && m.by.run == "" {
			t.Errorf("%s: no test of %s", m.name, m.by.pkg)
		}
	}
}
