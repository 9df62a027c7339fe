package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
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

// TestTrialsExist checks that no test in the table has moved or been renamed.
func TestTrialsExist(t *testing.T) {
	declaration := regexp.MustCompile(`\nfunc ((?:Test|Fuzz)\w+)\(`)
	tests := map[string][]string{} // by package
	for _, m := range mutants {
		pkg := m.by.pkg
		if m.by.sim() {
			continue
		}
		if tests[pkg] == nil {
			files, _ := filepath.Glob(filepath.Join("../..", pkg, "*_test.go"))
			for _, file := range files {
				text, err := os.ReadFile(file)
				if err != nil {
					t.Fatal(err)
				}
				for _, found := range declaration.FindAllSubmatch(text, -1) {
					tests[pkg] = append(tests[pkg], string(found[1]))
				}
			}
		}
		top, _, _ := strings.Cut(m.by.run, "/")
		if !slices.ContainsFunc(tests[pkg], regexp.MustCompile(top).MatchString) {
			t.Errorf("%s: no test in %s matches %s", m.name, pkg, top)
		}
	}
}
