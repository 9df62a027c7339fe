package disk

import (
	"errors"
	iofs "io/fs"
	"os"
	"path/filepath"
)

// Resolve returns a path that keeps naming the same directory if the application changes its
// working directory or the target of a symbolic link. The directory need not exist yet. Resolve
// returns dir unchanged if fs is not Default, or if the process may not use the absolute path.
func Resolve(fs FS, dir string) string {
	if !isDefault(fs) {
		return dir
	}
	resolved, err := resolve(dir)
	if err != nil {
		return dir
	}
	return resolved
}

func resolve(dir string) (string, error) {
	if !filepath.IsAbs(dir) && filepath.Separator == '/' {
		// filepath.Abs would apply a leading ".." to $PWD, which may contain symbolic links.
		wd, err := os.Getwd()
		if err == nil {
			wd, err = filepath.EvalSymlinks(wd)
		}
		if err != nil {
			return "", err
		}
		dir = filepath.Join(wd, dir)
	}
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	resolved, err := filepath.EvalSymlinks(dir)
	if parent := filepath.Dir(dir); errors.Is(err, iofs.ErrNotExist) && parent != dir {
		resolved, err = resolve(parent)
		resolved = filepath.Join(resolved, filepath.Base(dir))
	}
	return resolved, err
}
