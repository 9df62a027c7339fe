package main

import (
	"bytes"
	"fmt"
	"os"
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
	t := tree{dir: dir, work: work, env: []string{"GOWORK=off", "GOFLAGS=-mod=mod -buildvcs=false " + repo.Unoptimized}}
	if err := repo.Extract(root, release, dir); err != nil {
		return t, fmt.Errorf("the clone needs its full history (git fetch --unshallow): %w", err)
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

func (t tree) prepare(root, module string) error {
	mod, err := os.ReadFile(filepath.Join(t.dir, module, "go.mod"))
	if err != nil {
		return err
	}
	var edits []string
	if module != "." {
		edits = append(edits, "-replace="+repo.Library+"="+t.dir)
	}
	// The oldest releases require a version of raft that the project does not use.
	if bytes.Contains(mod, []byte("github.com/hashicorp/raft v1.8.0")) {
		edits = append(edits, "-require=github.com/hashicorp/raft@v1.7.3", "-require=github.com/hashicorp/go-metrics@v0.5.4")
		sums, err := os.ReadFile(filepath.Join(root, module, "go.sum"))
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(t.dir, module, "go.sum"), sums, 0o644); err != nil {
			return err
		}
	}
	if len(edits) > 0 {
		_, err = t.goIn(module, append([]string{"mod", "edit"}, edits...)...)
	}
	return err
}
