// Package version reads the running program's build information: the version of replkv, and whether
// raft and Pebble have the versions that replkv is tested with. The root package logs both and tells
// its peers the first, and the commands print it.
package version

import (
	"cmp"
	"runtime/debug"
	"strings"
)

// newest is the first version in CHANGELOG.md.
const newest = "v0.12.0"

const library = "github.com/replkv/replkv"

// String returns the version that Go has recorded. A build from a clone has none, so it gets the
// newest version in CHANGELOG.md, followed by the commit if that is known.
func String() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return newest
	}
	return versionIn(info)
}

func versionIn(info *debug.BuildInfo) string {
	recorded := ""
	if strings.HasPrefix(info.Main.Path+"/", library+"/") { // all modules of a release have the same version
		recorded = info.Main.Version
	}
	for _, m := range info.Deps {
		if m = cmp.Or(m.Replace, m); m.Path == library {
			recorded = m.Version
		}
	}
	if stamp, untagged := strings.CutPrefix(recorded, "v0.0.0-"); untagged {
		_, commit, _ := strings.Cut(stamp, "-")
		return newest + "+" + strings.ReplaceAll(commit, "+", ".") // Go may have appended +dirty
	}
	if !strings.HasPrefix(recorded, "v") {
		return newest
	}
	return recorded
}
