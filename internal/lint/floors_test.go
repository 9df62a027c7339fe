package lint

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// floors lists the packages from the lowest floor up, as docs/internals/architecture.md does. An
// entry includes the packages below it, except for ".", which is only the root. A package may import
// those on its own floor and on lower ones.
var floors = [][]string{
	{"internal/base", "kv", "tuple", "api"},
	{"internal/command", "internal/rpc", "internal/kvimpl", "archive"},
	{"store", "transport", "client", "queue", "concurrency", "encrypt", "blob", "tlsfiles", "protocodec"},
	{"internal/member", "internal/bridge", "internal/inventory"},
	{"internal/serve", "internal/upkeep"},
	{"."},
	{"metrics", "statuspage", "replkvtest", "internal/cli", "internal/testkit", "internal/lint", "examples", "tests"},
}

// floorOf returns the floor of a directory, counted from 1, or 0 if it has none.
func floorOf(dir string) int {
	return 1 + slices.IndexFunc(floors, func(floor []string) bool { return pkg{dir: dir}.in(floor...) })
}

func TestFloors(t *testing.T) { report(t, checkFloors(repository(t))) }

func checkFloors(pkgs []pkg) (complaints []string) {
	for _, p := range pkgs {
		own := floorOf(p.dir)
		if own == 0 {
			complaints = append(complaints, fmt.Sprintf("package %s is on no floor: add it to the list, and to architecture.md", p.dir))
			continue
		}
		for _, name := range p.imports() {
			dir, ours := strings.CutPrefix(name, module+"/")
			if name == module {
				dir, ours = ".", true
			}
			if other := floorOf(dir); ours && other > own {
				complaints = append(complaints, fmt.Sprintf("package %s on floor %d imports %s on floor %d: imports must point down", p.dir, own, dir, other))
			}
		}
	}
	return complaints
}

func TestFloorsPlanted(t *testing.T) {
	importing := func(dir, path string) []pkg {
		return []pkg{planted(t, dir, "package p\nimport _ \""+module+path+"\"\n")}
	}
	for _, c := range []struct{ dir, imports string }{
		{"internal/base/wait", "/internal/command"},
		{"internal/rpc/wire", "/transport"},
		{"transport", "/internal/member/session"},
		{"store", "/internal/bridge"},
		{"internal/member/lease", "/internal/upkeep/integrity"},
		{"internal/member/lease", "/internal/serve/service"},
		{"internal/upkeep/integrity", ""},
		{".", "/metrics"},
	} {
		wantComplaint(t, checkFloors(importing(c.dir, c.imports)), "imports must point down")
	}
	wantComplaint(t, checkFloors(importing("internal/new", "/kv")), "is on no floor")
	report(t, checkFloors(importing("internal/member/read", "/internal/member/write")))
	report(t, checkFloors(importing(".", "/store")))
}
