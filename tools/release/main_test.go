package main

import (
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/replkv/replkv/tools/internal/repo"
)

func write(t *testing.T, name, content string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(name, []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
}

// mustRun runs a command line, whose arguments must not contain spaces.
func mustRun(t *testing.T, dir string, env []string, line string) string {
	t.Helper()
	words := strings.Fields(line)
	out, err := repo.Run(dir, env, words[0], words[1:]...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// commitModules turns root into a repository whose modules require this version of the library.
func commitModules(t *testing.T, root, version string) {
	t.Helper()
	for _, dir := range repo.Modules {
		write(t, filepath.Join(root, dir, "go.mod"), "module "+path.Join(repo.Library, dir)+"\nrequire "+repo.Library+" "+version+"\n")
	}
	for _, line := range []string{"git init", "git add .", "git -c user.name=test -c user.email=test@example.invalid commit -m test"} {
		mustRun(t, root, nil, line)
	}
}

func TestOnlyTheNewestVersionIsReleased(t *testing.T) {
	for name, changelog := range map[string]string{
		"newest first": "## v0.10.0 (not released yet)\n\n## v0.2.0 (format 2)\n\n## 6bd86ab\n",
		"newest last":  "## v0.2.0\n\n## v0.10.0\n",
		"CRLF":         "## v0.10.0\r\n\r\n## v0.2.0\r\n",
	} {
		root := t.TempDir()
		write(t, filepath.Join(root, "CHANGELOG.md"), changelog)
		commitModules(t, root, "v0.2.0")
		const want = "the newest version in CHANGELOG.md is v0.10.0"
		if err := checkCommit(root, "v0.2.0"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: the check of v0.2.0 returned %v, want %q", name, err, want)
		}
	}
}

func TestCheckCommit(t *testing.T) {
	root := t.TempDir()
	write(t, filepath.Join(root, "CHANGELOG.md"), "## v0.2.0 (format 2)\n\n## v0.1.0\n\n## 6bd86ab\n")
	commitModules(t, root, "v0.2.0")
	if err := checkCommit(root, "v0.2.0"); err != nil {
		t.Fatal(err)
	}
	refused := func(version, want string) {
		t.Helper()
		if err := checkCommit(root, version); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", version, err, want)
		}
	}
	for _, version := range []string{"", "0.2.0", "v0.2", "v2.0.0"} {
		refused(version, "not a version")
	}
	refused("v0.3.0", "etcd/go.mod requires replkv v0.2.0")
	refused("v0.3.0", "no section for v0.3.0")
	mustRun(t, root, nil, "git tag otel/v0.2.0")
	refused("v0.2.0", "already exist: otel/v0.2.0")
	mustRun(t, filepath.Join(root, "otel"), nil, "go mod edit -replace "+repo.Library+"=..")
	refused("v0.2.0", "otel/go.mod has a replace")
	refused("v0.2.0", "not committed")
}

func TestReleaseTierIsTheDefault(t *testing.T) {
	for steps, want := range map[string]string{"": ".ci/run release", "limits vet": ".ci/run limits vet"} {
		all := checks(strings.Fields(steps))
		if got := strings.Join(all[len(all)-1], " "); got != want {
			t.Errorf("-steps %q runs %q, want %q", steps, got, want)
		}
	}
}
