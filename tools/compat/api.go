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

var (
	private = regexp.MustCompile(`(^|/)(internal|examples|bench|tests|tools)(/|$)|^(store|transport)(/|$)`)
	// inManual lists the packages below store and transport that the manual names.
	inManual = []string{"store/boltlog", "store/raftlog/logtest", "transport/memnet"}
)

// promised reports whether programs may rely on the package in dir, which is relative to the root
// of the repository.
func promised(dir string) bool {
	return !private.MatchString(dir) || slices.Contains(inManual, dir)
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
		paths := slices.DeleteFunc(strings.Fields(list), func(path string) bool { return !promised(strings.TrimPrefix(path, repo.Library+"/")) })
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
func apiBreaks(old, now packageSet, clientMethods map[string]bool) (out []change) {
	for _, path := range slices.Sorted(maps.Keys(old)) {
		if now[path] == nil {
			out = append(out, change{name: path, text: path + ": package removed"})
			continue
		}
		for _, c := range apidiff.Changes(old[path], now[path]).Changes {
			object, what, _ := strings.Cut(c.Message, ": ")
			name := goName(old, path, object)
			if !c.Compatible && !onlyMoved(c.Message) && !(what == "added" && clientMethods[name]) {
				out = append(out, change{name: name, text: path + ": " + c.Message})
			}
		}
	}
	return out
}

// goName returns a name such as "replkv.DB.Get" for an object in a message of apidiff about the
// package at path. A package whose name is not unique in the set goes by its path.
func goName(set packageSet, path, object string) string {
	object, embedder, promoted := strings.Cut(object, ", method set of ")
	if promoted {
		object = embedder + object[strings.LastIndex(object, "."):]
	}
	object = plainName(object)
	if slash := strings.LastIndex(object, "/"); slash >= 0 { // it is declared in another package
		last, rest, _ := strings.Cut(object[slash:], ".")
		declared := object[:slash] + last
		if below, ok := strings.CutPrefix(declared, "./"); ok {
			declared = path + "/" + below
		}
		path = declared
		object = rest
	}
	if set[path] == nil {
		return path + "." + object
	}
	for other, p := range set {
		if other != path && p.Name() == set[path].Name() {
			return path + "." + object
		}
	}
	return set[path].Name() + "." + object
}

var decoration = regexp.MustCompile(`\[.*\]|[(*)]`)

// plainName turns "(*Table[T]).Get" into "Table.Get".
func plainName(object string) string { return decoration.ReplaceAllString(object, "") }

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
