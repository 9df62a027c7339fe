package version

import (
	"runtime/debug"
	"strings"
	"testing"
)

func TestUntested(t *testing.T) {
	const raft = "github.com/hashicorp/raft"
	for want, m := range map[string]*debug.Module{
		"":                                      {Path: raft, Version: Tested[raft]},
		raft + " v9.0.0 instead of v":           {Path: raft, Version: "v9.0.0"},
		"example.com/fork v1.7.3 instead of v1": {Path: raft, Version: Tested[raft], Replace: &debug.Module{Path: "example.com/fork", Version: "v1.7.3"}},
	} {
		got := Untested(&debug.BuildInfo{Deps: []*debug.Module{{Path: "example.com/other", Version: "v1.0.0"}, m}})
		if !strings.HasPrefix(got, want) || want == "" && got != "" {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
