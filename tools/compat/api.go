package main

import (
	"fmt"
	"go/types"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"

	"github.com/replkv/replkv/tools/internal/repo"
)

// packageSet maps import paths to packages.
type packageSet map[string]*types.Package

// private matches the packages that come with no promise.
var private = regexp.MustCompile(`/(internal|examples|bench|tests|tools)(/|$)`)

// stableBridge reports whether path is the package through which the other modules use the library.
// A program may combine them with a later release of the library. That holds from v0.2.0 on, whose
// packages are the first to be in rooms.
func stableBridge(t tree, path string) bool {
	_, err := os.Stat(filepath.Join(t.dir, "internal", "member"))
	return err == nil && strings.HasSuffix(path, "/replkv/internal/bridge")
}

// publicPackages loads the packages that programs may import.
func publicPackages(t tree) (packageSet, error) {
	set := packageSet{}
	for _, module := range repo.Modules {
		if !t.has(module) {
			continue
		}
		list, err := t.goIn(module, "list", "-f", `{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}}{{end}}`, "./...")
		if err != nil {
			return nil, err
		}
		paths := slices.DeleteFunc(strings.Fields(list), func(path string) bool { return private.MatchString(path) && !stableBridge(t, path) })
		if len(paths) == 0 {
			continue
		}
		cfg := &packages.Config{Mode: packages.NeedName | packages.NeedTypes, Dir: filepath.Join(t.dir, module), Env: append(os.Environ(), t.env...)}
		loaded, err := packages.Load(cfg, paths...)
		if err != nil {
			return nil, err
		}
		for _, p := range loaded {
			if len(p.Errors) > 0 {
				return nil, fmt.Errorf("package %s: %w", p.PkgPath, p.Errors[0])
			}
			set[p.PkgPath] = p.Types
		}
	}
	return set, nil
}

// apiBreaks returns the changes that apidiff finds incompatible.
//
// There are two exceptions. One is described at onlyMoved. The client interface that gRPC generates
// for a service gains a method with each new RPC, and the generator offers no way to avoid that.
// Without the exception, no service could ever grow. A program that implements such an interface
// must embed it.
func apiBreaks(old, now packageSet, clientMethods map[string]bool) (out []string) {
	for _, path := range slices.Sorted(maps.Keys(old)) {
		if now[path] == nil {
			out = append(out, path+": package removed")
			continue
		}
		for _, c := range apidiff.Changes(old[path], now[path]).Changes {
			name, added := strings.CutSuffix(c.Message, ": added")
			if !c.Compatible && !onlyMoved(c.Message) && !(added && clientMethods[path+"."+name]) {
				out = append(out, path+": "+c.Message)
			}
		}
	}
	return out
}

var (
	typeChange = regexp.MustCompile(`^[\w.()*]+: changed from (.+) to (.+)$`)
	room       = regexp.MustCompile(`/internal/(\w+/)+`)
)

// onlyMoved reports whether a message of apidiff is about nothing but a package that has moved
// within internal/. No program can import such a package, so none contains its path.
func onlyMoved(message string) bool {
	m := typeChange.FindStringSubmatch(message)
	return m != nil && m[1] != m[2] && room.ReplaceAllString(m[1], "/internal/") == room.ReplaceAllString(m[2], "/internal/")
}
