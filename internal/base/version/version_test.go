package version

import (
	"os"
	"regexp"
	"runtime/debug"
	"testing"
)

func TestNewestIsThatOfTheChangelog(t *testing.T) {
	text, err := os.ReadFile("../../../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	if first := regexp.MustCompile(`(?m)^## v\S+`).Find(text); string(first) != "## "+newest {
		t.Errorf("the changelog begins with %q, but the constant is %s", first, newest)
	}
}

func TestEachKindOfBuildHasAVersion(t *testing.T) {
	type module = debug.Module
	app := module{Path: library + "-app", Version: "v3.0.0"}
	clone := module{Path: library, Version: "v0.1.0", Replace: &module{Path: "../..", Version: "(devel)"}}
	for name, c := range map[string]struct {
		main, dep module
		want      string
	}{
		"a release":          {app, module{Path: library, Version: "v0.9.1"}, "v0.9.1"},
		"another release":    {app, module{Path: library, Version: "v0.9.1", Replace: &module{Path: library, Version: "v0.9.0"}}, "v0.9.0"},
		"a clone":            {app, clone, newest},
		"a workspace":        {app, module{Path: library, Version: "(devel)"}, newest},
		"a commit":           {app, module{Path: library, Version: "v0.0.0-20270102155325-69aa53f9c7b5"}, newest + "+69aa53f9c7b5"},
		"an example":         {module{Path: library, Version: "(devel)"}, module{}, newest},
		"the command at tag": {module{Path: library + "/cmd/replkv", Version: "v0.9.1"}, clone, "v0.9.1"},
		"the edited command": {module{Path: library + "/cmd/replkv", Version: "v0.0.0-20270102155325-69aa53f9c7b5+dirty"}, clone, newest + "+69aa53f9c7b5.dirty"},
	} {
		if got := versionIn(&debug.BuildInfo{Main: c.main, Deps: []*module{&c.dep}}); got != c.want {
			t.Errorf("%s has the version %q, want %q", name, got, c.want)
		}
	}
}
