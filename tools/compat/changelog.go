package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var (
	versionHeading = regexp.MustCompile(`(?m)^## (\S+)`)
	tableHeader    = regexp.MustCompile(`^\| *removed *\| *use instead *\|$`)
	tableRule      = regexp.MustCompile(`^\|[-:| ]+$`)
	quotedName     = regexp.MustCompile("`([^`]+)`")
)

// announcedIn calls announced with the changelogs in the checkout and in the source of the release.
func announcedIn(root, releaseDir string) ([]string, error) {
	changelog, err := os.ReadFile(filepath.Join(root, "CHANGELOG.md"))
	if err != nil {
		return nil, err
	}
	released, err := os.ReadFile(filepath.Join(releaseDir, "CHANGELOG.md"))
	if err != nil {
		return nil, err
	}
	return announced(string(changelog), string(released))
}

// announced returns the names of the breaks that changelog announces for the next release. released
// is the changelog of the last release.
func announced(changelog, released string) ([]string, error) {
	last := versionHeading.FindStringSubmatch(released)
	if last == nil {
		return nil, errors.New("CHANGELOG.md of the last release has no section")
	}
	sections := versionHeading.FindAllStringSubmatchIndex(changelog, -1)
	switch slices.IndexFunc(sections, func(at []int) bool { return changelog[at[2]:at[3]] == last[1] }) {
	case -1:
		return nil, fmt.Errorf("CHANGELOG.md has no section for the last release, %s", last[1])
	case 0:
		// The next release has no section yet. The first table lists breaks that are already released.
		return nil, nil
	case 1:
		return namesInTable(changelog[sections[0][0]:sections[1][0]])
	default:
		return nil, fmt.Errorf("CHANGELOG.md has several sections after %s: set lastRelease in tools/compat to the last release", last[1])
	}
}

// namesInTable returns the names in the first column of a section's table of breaks.
func namesInTable(section string) (names []string, err error) {
	inSteps := false
	inTable := false
	for line := range strings.Lines(section) {
		line = strings.TrimSpace(line)
		switch {
		case strings.HasPrefix(line, "### "):
			inSteps = line == "### What you must do"
			inTable = false
		case !strings.HasPrefix(line, "|"):
			inTable = false
		case tableHeader.MatchString(line):
			inTable = inSteps
		case inTable && !tableRule.MatchString(line):
			removed, instead, _ := strings.Cut(line[1:], "|")
			quoted := quotedName.FindAllStringSubmatch(removed, -1)
			if len(quoted) == 0 || strings.Trim(instead, "| ") == "" {
				return nil, fmt.Errorf("a row in CHANGELOG.md needs a name in backticks, and what to use instead: %s", line)
			}
			for _, m := range quoted {
				names = append(names, m[1])
			}
		}
	}
	return names, nil
}

// reconcile returns a complaint for each break that has none of the names, and for each name that
// matches no break.
func reconcile(breaks []change, names []string) (complaints []string) {
	for _, b := range breaks {
		if b.name == "" {
			complaints = append(complaints, "a rolling upgrade does not allow this: "+b.text)
		} else if !slices.Contains(names, b.name) {
			complaints = append(complaints, fmt.Sprintf("the changelog does not name `%s`: %s", b.name, b.text))
		}
	}
	for _, name := range names {
		if !slices.ContainsFunc(breaks, func(b change) bool { return b.name == name }) {
			complaints = append(complaints, fmt.Sprintf("the changelog names `%s`, which matches no break", name))
		}
	}
	return complaints
}
