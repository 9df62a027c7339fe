//go:build linux

package lint

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// selection returns the groups and the steps that .ci/run selects for some arguments, sorted.
func selection(t *testing.T, args ...string) (groups, steps []string) {
	t.Helper()
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip(err)
	}
	out, err := exec.Command("bash", append([]string{filepath.Join(root, ".ci/run"), "--list"}, args...)...).Output()
	if err != nil {
		t.Fatalf(".ci/run --list %s: %v", args, err)
	}
	for line := range strings.Lines(string(out)) {
		group, step, _ := strings.Cut(strings.TrimSpace(line), " ")
		groups = append(groups, group)
		steps = append(steps, step)
	}
	slices.Sort(groups)
	slices.Sort(steps)
	return slices.Compact(groups), steps
}

// namesIn returns the names that the first group of a pattern matches in a file, sorted.
func namesIn(t *testing.T, file, pattern string) (names []string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, file))
	if err != nil {
		t.Fatal(err)
	}
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1) {
		names = append(names, strings.Fields(strings.ReplaceAll(match[1], ",", " "))...)
	}
	slices.Sort(names)
	return names
}

func TestEachStepHasOneTier(t *testing.T) {
	groups, listed := selection(t, "release", "weekly")
	defined := namesIn(t, ".ci/steps", `(?m)^(?:function )?step_([\w-]+)`)
	if !slices.Equal(listed, defined) {
		t.Errorf("the groups in .ci/run list\n%v\nbut .ci/steps defines\n%v", listed, defined)
	}
	for _, name := range append(groups, "release") {
		if slices.Contains(defined, name) {
			t.Errorf("%s is also the name of a step", name)
		}
	}
}

func TestGitHubRunsEachTier(t *testing.T) {
	_, release := selection(t, "release")
	jobs := namesIn(t, ".github/workflows/ci.yml", `(?m)(?:group: \[|- run: \.ci/run )([\w, -]+)`)
	if _, got := selection(t, jobs...); !slices.Equal(got, release) {
		t.Errorf("ci.yml runs\n%v\nbut the release tier is\n%v", got, release)
	}
	_, weekly := selection(t, "weekly")
	if got := namesIn(t, ".github/workflows/weekly.yml", `steps: \[(.*)\]`); !slices.Equal(got, weekly) {
		t.Errorf("weekly.yml runs\n%v\nbut the weekly tier is\n%v", got, weekly)
	}
}

func TestManualSaysWhenToRunEachGroup(t *testing.T) {
	groups, _ := selection(t, "release")
	rows := namesIn(t, "docs/internals/testing.md", "(?m)^\\| [^|]+ \\| `([a-z -]+)` \\|")
	for _, group := range groups {
		if !slices.Contains(rows, group) {
			t.Errorf("testing.md names no change that needs the group %s", group)
		}
	}
}

func TestReadmeCommandsAreInTheGate(t *testing.T) {
	_, gate := selection(t)
	for step, pattern := range map[string]string{"demo": `(?m)^(go run .*)$`, "test": `(?m)^(go test .*)$`} {
		want := namesIn(t, "README.md", pattern)
		got := namesIn(t, ".ci/steps", `step_`+step+`\(\) \{ (.*); \}`)
		if len(want) == 0 || !slices.Equal(got, want) || !slices.Contains(gate, step) {
			t.Errorf("the gate must have a step %s that runs exactly the README's command", step)
		}
	}
}
