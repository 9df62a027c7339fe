package main

import (
	"debug/buildinfo"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/mod/module"

	"github.com/replkv/replkv/tools/internal/repo"
)

const noticesHeader = `The programs of this release contain Go's standard library and the modules below, without changes. Their licences and
notices follow. The source of each module, including those under the Mozilla Public License, is at the address below its name.
`

// legal matches the names of the files that a licence may require us to pass on.
var legal = regexp.MustCompile(`(?i)^(licen[cs]e|copying|copyright|notice|patents|unlicense)([-_.].*)?$`)

// notices returns the licences and notices of everything that is linked into some programs. cache
// is the module cache that they were built with.
func notices(cache string, programs []string) (string, error) {
	linked := map[string]module.Version{}
	for _, program := range programs {
		info, err := buildinfo.ReadFile(program)
		if err != nil {
			return "", err
		}
		for _, m := range info.Deps {
			if m.Path != repo.Library && !strings.HasPrefix(m.Path, repo.Library+"/") {
				linked[m.Path+" "+m.Version] = module.Version{Path: m.Path, Version: m.Version}
			}
		}
	}
	goroot, err := goEnv("GOROOT")
	if err != nil {
		return "", err
	}
	ofGo, err := os.ReadFile(filepath.Join(goroot, "LICENSE"))
	if err != nil {
		return "", err
	}
	patents, _ := os.ReadFile(filepath.Join(goroot, "PATENTS")) // some distributions leave it out
	var out strings.Builder
	fmt.Fprintf(&out, "%s\n==== Go\nhttps://go.dev/dl/\n\n%s\n%s", noticesHeader, ofGo, patents)
	for _, name := range slices.Sorted(maps.Keys(linked)) {
		path, err := module.EscapePath(linked[name].Path)
		if err != nil {
			return "", err
		}
		version, err := module.EscapeVersion(linked[name].Version)
		if err != nil {
			return "", err
		}
		texts, err := legalTexts(os.DirFS(filepath.Join(cache, path+"@"+version)))
		if err != nil {
			return "", fmt.Errorf("%s: %w", name, err)
		}
		fmt.Fprintf(&out, "\n==== %s\nhttps://proxy.golang.org/%s/@v/%s.zip\n%s", name, path, version, texts)
	}
	return out.String(), nil
}

// legalTexts returns the licences and notices in a module, also those of code that it has copied
// into a directory.
func legalTexts(files fs.FS) (string, error) {
	var out strings.Builder
	licensed := false
	err := fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && d.Name() == "testdata":
			return fs.SkipDir
		case d.IsDir() || !legal.MatchString(d.Name()) || strings.HasSuffix(name, ".go"):
			return nil
		}
		text, err := fs.ReadFile(files, name)
		fmt.Fprintf(&out, "\n---- %s\n\n%s\n", name, strings.TrimRight(string(text), "\r\n"))
		upper := strings.ToUpper(name)
		licensed = licensed || name == d.Name() && !strings.HasPrefix(upper, "NOTICE") && !strings.HasPrefix(upper, "PATENTS")
		return err
	})
	if err == nil && !licensed {
		err = errors.New("the module has no licence file")
	}
	return out.String(), err
}
