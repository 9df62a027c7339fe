// Package repo describes the public parts of the repository, and runs commands for the tools.
package repo

import (
	"archive/zip"
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// Library is the path of the root module.
const Library = "github.com/replkv/replkv"

// Modules lists the directories of the public modules. The library is first.
var Modules = []string{".", "cmd/replkv", "etcd", "otel", "offsite", "contrib/certmagic", "contrib/caddy", "contrib/scs", "contrib/gocron"}

// Command is a program that is part of a release.
type Command struct {
	Name   string
	Module string // the directory of its module
	Dir    string
}

// Commands lists the programs of a release.
var Commands = []Command{{"replkv", "cmd/replkv", "cmd/replkv"}, {"replkv-etcd", "etcd", "etcd/cmd/replkv-etcd"}}

// Unoptimized is an entry for GOFLAGS that compiles replkv's own packages faster. It is for copies
// that are not in the build cache and hardly run. The dependencies still come from the cache.
const Unoptimized = "'-gcflags=" + Library + "/...=-N -l -dwarf=false'"

// Run runs a command in dir, with env added to the environment. It returns the standard output. The
// error contains everything that the command has printed.
func Run(dir string, env []string, name string, args ...string) (string, error) {
	var out, errOut bytes.Buffer
	cmd := exec.Command(name, args...)
	cmd.Dir = dir
	cmd.Stdout = &out
	cmd.Stderr = &errOut
	cmd.Env = append(cmd.Environ(), env...)
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("%s %s in %s: %w\n%s%s", name, strings.Join(args, " "), dir, err, &out, &errOut)
	}
	return out.String(), nil
}

// Root returns the root of the checkout that contains the working directory.
func Root() (string, error) {
	out, err := Run(".", nil, "git", "rev-parse", "--show-toplevel")
	return strings.TrimSpace(out), err
}

// Extract writes the files of a commit to dir.
func Extract(root, commit, dir string) error {
	archive, err := Run(root, nil, "git", "archive", "--format=zip", "-0", commit)
	if err != nil {
		return err
	}
	files, err := zip.NewReader(strings.NewReader(archive), int64(len(archive)))
	if err != nil {
		return err
	}
	return os.CopyFS(dir, files)
}
