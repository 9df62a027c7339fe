package main

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/replkv/replkv/tools/internal/repo"
)

// build writes the commands for all targets, the licence, those of their dependencies and the
// checksums to out.
//
// It builds with go install from a local proxy. So the programs are those that users would build,
// and they contain the version of each module.
func build(source, version string, targets []string, work, out string) error {
	env, err := serve(source, version, filepath.Join(work, "proxy"))
	if err != nil {
		return err
	}
	// A module cache of its own keeps a release that is never published out of the usual one.
	gopath := filepath.Join(work, "gopath")
	env = append(env, "GOPATH="+gopath, "GOMODCACHE="+filepath.Join(work, "modules"), "GOBIN=", "CGO_ENABLED=0")
	if err := os.MkdirAll(out, 0o755); err != nil {
		return err
	}
	var sums strings.Builder
	var programs []string
	keep := func(from, name string, mode os.FileMode) error {
		content, err := os.ReadFile(from)
		if err != nil {
			return err
		}
		fmt.Fprintf(&sums, "%x  %s\n", sha256.Sum256(content), name)
		return os.WriteFile(filepath.Join(out, name), content, mode)
	}
	for _, target := range targets {
		goos, goarch, _ := strings.Cut(target, "/")
		bin, ext := filepath.Join(gopath, "bin"), ""
		if goos != runtime.GOOS || goarch != runtime.GOARCH {
			bin = filepath.Join(bin, goos+"_"+goarch)
		}
		if goos == "windows" {
			ext = ".exe"
		}
		for _, c := range repo.Commands {
			fmt.Println("building", c.Name, "for", target)
			_, err := repo.Run(work, append(env, "GOOS="+goos, "GOARCH="+goarch), "go", "install", "-trimpath", path.Join(repo.Library, c.Dir)+"@"+version)
			if err != nil {
				return err
			}
			name := fmt.Sprintf("%s_%s_%s_%s%s", c.Name, version, goos, goarch, ext)
			if err := keep(filepath.Join(bin, c.Name+ext), name, 0o755); err != nil {
				return err
			}
			programs = append(programs, filepath.Join(out, name))
		}
	}
	text, err := notices(filepath.Join(work, "modules"), programs)
	if err != nil {
		return err
	}
	const noticesFile = "THIRD_PARTY_NOTICES"
	if err := errors.Join(os.WriteFile(filepath.Join(work, noticesFile), []byte(text), 0o644),
		keep(filepath.Join(work, noticesFile), noticesFile, 0o644), keep(filepath.Join(source, "LICENSE"), "LICENSE", 0o644)); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(out, "SHA256SUMS"), []byte(sums.String()), 0o644)
}
