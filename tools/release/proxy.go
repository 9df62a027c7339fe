package main

import (
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/mod/modfile"
	"golang.org/x/mod/module"
	"golang.org/x/mod/zip"

	"github.com/replkv/replkv/tools/internal/repo"
)

func readModule(dir string) (*modfile.File, error) {
	name := filepath.Join(dir, "go.mod")
	text, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	return modfile.Parse(name, text, nil)
}

// checkModules returns an error unless users can install the modules in source as this version.
func checkModules(source, version string) error {
	var errs []error
	for _, dir := range repo.Modules {
		mod, err := readModule(filepath.Join(source, dir))
		if err != nil {
			return err
		}
		if len(mod.Replace)+len(mod.Exclude) > 0 {
			errs = append(errs, fmt.Errorf("%s/go.mod has a replace or exclude line, so go install refuses it; move replace lines to go.work", dir))
		}
		for _, r := range ownModules(mod) {
			if r.Version != version {
				errs = append(errs, fmt.Errorf("%s/go.mod requires %s %s; run: go -C %s mod edit -require %s@%s", dir, path.Base(r.Path), r.Version, dir, r.Path, version))
			}
		}
	}
	return errors.Join(errs...)
}

// ownModules returns the requirements of a module that are part of this repository.
func ownModules(mod *modfile.File) (own []module.Version) {
	for _, r := range mod.Require {
		if slices.ContainsFunc(repo.Modules, func(dir string) bool { return r.Mod.Path == path.Join(repo.Library, dir) }) {
			own = append(own, r.Mod)
		}
	}
	return own
}

// required returns the version of the library that a module requires.
func required(mod *modfile.File) string {
	for _, r := range mod.Require {
		if r.Mod.Path == repo.Library {
			return r.Mod.Version
		}
	}
	return "(none)"
}

// goFlags keeps the module cache writable, so that files can be removed from it.
const goFlags = "-modcacherw -buildvcs=false"

// serve writes the modules in source to a module proxy in the directory proxy, as if they had been
// published. It returns the environment with which the go command uses that proxy first. It adds
// files to source, which must therefore be a copy.
func serve(source, version, proxy string) (env []string, err error) {
	for _, dir := range repo.Modules {
		m := module.Version{Path: path.Join(repo.Library, dir), Version: version}
		mod, err := os.ReadFile(filepath.Join(source, dir, "go.mod"))
		if err != nil {
			return nil, err
		}
		if err := inheritLicense(source, dir); err != nil {
			return nil, err
		}
		var archive strings.Builder
		if err := zip.CreateFromDir(&archive, m, filepath.Join(source, dir)); err != nil {
			return nil, err
		}
		to := filepath.Join(proxy, m.Path, "@v")
		if err := os.MkdirAll(to, 0o755); err != nil {
			return nil, err
		}
		for name, content := range map[string]string{
			"list": version + "\n", version + ".info": fmt.Sprintf(`{"Version":%q}`, version), version + ".mod": string(mod), version + ".zip": archive.String(),
		} {
			if err := os.WriteFile(filepath.Join(to, name), []byte(content), 0o644); err != nil {
				return nil, err
			}
		}
	}
	// The go command also asks whether a package's own directory is a module. The second proxy has
	// a file where it expects a directory. That error ends the search, so the network is not asked.
	stop := filepath.Join(proxy, "stop")
	if err := errors.Join(os.MkdirAll(filepath.Join(stop, "github.com"), 0o755), os.WriteFile(filepath.Join(stop, path.Dir(repo.Library)), nil, 0o644)); err != nil {
		return nil, err
	}
	usual, err := goEnv("GOPROXY")
	if err != nil {
		return nil, err
	}
	return []string{"GOPROXY=file://" + filepath.ToSlash(proxy) + ",file://" + filepath.ToSlash(stop) + "," + usual, "GONOSUMDB=" + repo.Library, "GONOPROXY=", "GOPRIVATE=",
		"GOFLAGS=" + goFlags, "GOWORK=off"}, nil
}

// inheritLicense copies the repository's LICENSE into a module that has none. The go command does
// the same when it fetches a nested module, so the file is part of the module's hash.
func inheritLicense(source, dir string) error {
	own := filepath.Join(source, dir, "LICENSE")
	if _, err := os.Stat(own); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	text, err := os.ReadFile(filepath.Join(source, "LICENSE"))
	if err != nil {
		return err
	}
	return os.WriteFile(own, text, 0o644)
}

func goEnv(name string) (string, error) {
	out, err := repo.Run(".", nil, "go", "env", name)
	return strings.TrimSpace(out), err
}
