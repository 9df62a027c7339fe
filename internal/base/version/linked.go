package version

import (
	"fmt"
	"runtime/debug"
	"strings"
)

// This file checks the versions of raft and Pebble in a program. replkv relies on things that
// they do not promise, and an application's go.mod can raise them. docs/internals/dependencies.md
// lists those things.

// Tested has the versions in go.mod, by module.
var Tested = map[string]string{"github.com/hashicorp/raft": "v1.7.3", "github.com/cockroachdb/pebble/v2": "v2.1.7"}

// Untested describes the modules in a program whose version is not the tested one, or returns "".
// info may be nil.
func Untested(info *debug.BuildInfo) string {
	if info == nil {
		return ""
	}
	var found []string
	for _, m := range info.Deps {
		tested, used := Tested[m.Path], m
		if m.Replace != nil {
			used = m.Replace
		}
		if tested != "" && (used.Path != m.Path || used.Version != tested) {
			found = append(found, fmt.Sprintf("%s %s instead of %s", used.Path, used.Version, tested))
		}
	}
	return strings.Join(found, ", ")
}
