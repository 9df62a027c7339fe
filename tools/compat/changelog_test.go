package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/replkv/replkv/tools/internal/repo"
)

func TestAnnounced(t *testing.T) {
	const (
		header   = "| removed | use instead |\n|---|---|\n"
		steps    = "### What you must do\n\nSee `text`.\n\n"
		released = "## v0.2.0 (format 3)\n\n" + steps + header + "| `earlier` | `x` |\n\n## v0.1.0\n"
		next     = "## v0.3.0 (not released yet)\n\n"
		rows     = "| `a.B` | `a.C` |\n| `c --flag`, the metric `m` | nothing |\n\n"
	)
	for _, c := range []struct {
		name      string
		changelog string
		want      []string
		fails     string
	}{
		{name: "a table", changelog: next + steps + header + rows + released, want: []string{"a.B", "c --flag", "m"}},
		{name: "no table", changelog: next + steps + released},
		{name: "no new section", changelog: released},
		{name: "another heading", changelog: next + steps + "### Changed\n\n" + header + rows + released},
		{name: "another table", changelog: next + steps + header + "\n| if | do this |\n|---|---|\n" + rows + released},
		{name: "no name", changelog: next + steps + header + "| a.B | `a.C` |\n" + released, fails: "needs a name"},
		{name: "no step", changelog: next + steps + header + "| `a.B` | |\n" + released, fails: "what to use instead"},
		{name: "a later release", changelog: "## v0.4.0\n" + next + released, fails: "set lastRelease"},
		{name: "no release", changelog: next, fails: "no section for the last release, v0.2.0"},
	} {
		got, err := announced(c.changelog, released)
		if !slices.Equal(got, c.want) || (err == nil) != (c.fails == "") || err != nil && !strings.Contains(err.Error(), c.fails) {
			t.Errorf("%s: got %q, %v; want %q, %q", c.name, got, err, c.want, c.fails)
		}
	}
}

func TestReconcile(t *testing.T) {
	breaks := []change{{name: "p.DB.Get", text: "removed"}, {name: "p.Open", text: "changed"}}
	for names, want := range map[string][]string{
		"p.DB.Get p.Open":         nil,
		"p.Open":                  {"the changelog does not name `p.DB.Get`: removed"},
		"p.DB.Get p.Open p.Close": {"the changelog names `p.Close`, which matches no break"},
		"p.DB p.Open":             {"the changelog does not name `p.DB.Get`: removed", "the changelog names `p.DB`, which matches no break"},
	} {
		if got := reconcile(breaks, strings.Fields(names)); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", names, got, want)
		}
	}
	if got := reconcile([]change{{text: "changed: peer field M.x"}}, []string{"M.x"}); len(got) != 2 {
		t.Errorf("got %q, want complaints about the field and the name", got)
	}
}

func TestNewestRelease(t *testing.T) {
	dir := t.TempDir()
	git := func(args ...string) string {
		t.Helper()
		settings := []string{"-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgSign=false", "-c", "tag.gpgSign=false"}
		out, err := repo.Run(dir, nil, "git", slices.Concat(settings, args)...)
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(out)
	}
	commit := func() string {
		git("commit", "--allow-empty", "-m", "a commit")
		return git("rev-parse", "HEAD")
	}
	git("init")
	commit()
	git("tag", "v0.8.0")
	last := commit()
	want := func(release string) {
		t.Helper()
		if got, err := newestRelease(dir, last); got != release || err != nil {
			t.Errorf("got %q, %v; want %q", got, err, release)
		}
	}
	want(last)
	for _, tag := range []string{"v0.9.0", "v0.10.0"} {
		commit()
		git("tag", tag)
		git("tag", "etcd/"+tag)
		want(tag)
	}
	git("checkout", "v0.9.0")
	want("v0.9.0")
}
