package main

import (
	"os"
	"path"
	"path/filepath"

	"github.com/replkv/replkv/tools/internal/repo"
)

// tree is the source of one version.
type tree struct {
	dir  string
	work string   // a directory for temporary files
	env  []string // for the go command
}

// has reports whether this version has a module.
func (t tree) has(module string) bool {
	_, err := os.Stat(filepath.Join(t.dir, module, "go.mod"))
	return err == nil
}

func (t tree) goIn(dir string, args ...string) (string, error) {
	return repo.Run(filepath.Join(t.dir, dir), t.env, "go", args...)
}

// checkOut writes the source of a release to a directory in work, and prepares it for building.
func checkOut(root, release, work string) (tree, error) {
	dir, err := os.MkdirTemp(work, "release")
	if err != nil {
		return tree{}, err
	}
	t := tree{dir: dir, work: work, env: []string{"GOWORK=off", "GOFLAGS=" + os.Getenv("GOFLAGS") + " -mod=mod -buildvcs=false " + repo.Unoptimized}}
	if err := repo.Extract(root, release, dir); err != nil {
		return t, err
	}
	for _, module := range repo.Modules {
		if !t.has(module) {
			continue
		}
		if err := t.prepare(root, module); err != nil {
			return t, err
		}
	}
	return t, nil
}

// prepare makes a module of a release use today's dependencies, as it would in an application that
// has raised them. They are also in the build cache.
func (t tree) prepare(root, module string) error {
	for _, name := range []string{"go.mod", "go.sum"} {
		current, err := os.ReadFile(filepath.Join(root, module, name))
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(t.dir, module, name), current, 0o644); err != nil {
			return err
		}
	}
	edit := []string{"mod", "edit"}
	for _, other := range repo.Modules {
		if own := path.Join(repo.Library, other); other != module && t.has(other) {
			edit = append(edit, "-replace="+own+"="+filepath.Join(t.dir, other))
		} else {
			edit = append(edit, "-droprequire="+own)
		}
	}
	_, err := t.goIn(module, edit...)
	return err
}
