package datadir

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"slices"
	"strings"

	"github.com/replkv/replkv/store/disk"
)

// This file keeps a state that is replaced although it may be needed. It renames the state, because
// a damaged one cannot be copied. The result is a directory that Recover accepts unless the state's
// files are damaged. It has no log, so Open does not.
//
// Readers may use the old engine long after its replacement, and a crash may come in between. So
// the directory is prepared beforehand as keeping-ENGINE-NAME. When the store deletes ENGINE, now
// or in a later Open, keepingFS moves it there instead, and the directory becomes NAME.

// These are names within the state's directory.
const (
	enginePrefix = "db-"
	currentName  = "CURRENT"
)

// keepingFS is the state's file system.
type keepingFS struct {
	disk.FS
	cfg *Config
}

// Unwrap returns the wrapped file system.
func (k keepingFS) Unwrap() disk.FS { return k.FS }

// RemoveAll deletes a directory, unless it is an engine that must be kept.
func (k keepingFS) RemoveAll(path string) error {
	engine := k.PathBase(path)
	if !strings.HasPrefix(engine, enginePrefix) {
		return k.FS.RemoveAll(path)
	}
	prepared, err := k.cfg.named(keepingPrefix + engine + "-")
	if err != nil {
		return err
	}
	if _, err := k.Stat(path); len(prepared) == 0 || errors.Is(err, iofs.ErrNotExist) {
		return k.FS.RemoveAll(path)
	}
	state := k.PathJoin(prepared[0], stateName)
	if err := k.Rename(path, k.PathJoin(state, engine)); err != nil {
		return err
	}
	if err := errors.Join(disk.SyncDir(k.FS, state), disk.SyncDir(k.FS, k.PathDir(path))); err != nil {
		return err
	}
	return k.cfg.finishKeeping(prepared[0], engine)
}

// prepareKeeping makes keepingFS keep the present engines under a name that begins with prefix.
// There is more than one only if the state could not be opened. It returns the directories that it
// has created.
func (d *Dir) prepareKeeping(prefix string) (prepared []string, err error) {
	c, fs := d.cfg, d.cfg.FS
	names, err := fs.List(c.path(stateName))
	if err != nil {
		return nil, err
	}
	id := d.Identity.get()
	for _, engine := range slices.DeleteFunc(names, func(n string) bool { return !strings.HasPrefix(n, enginePrefix) }) {
		if others, err := c.named(keepingPrefix + engine + "-"); err != nil {
			return prepared, err
		} else if len(others) > 0 { // an earlier replacement waits for its readers
			continue
		}
		dir := c.path(fmt.Sprintf("%s%s-%s%d", keepingPrefix, engine, prefix, d.State.State().Index))
		prepared = append(prepared, dir)
		if err := disk.MkdirAll(fs, fs.PathJoin(dir, stateName)); err != nil {
			return prepared, err
		}
		if err := errors.Join(disk.WriteFile(fs, fs.PathJoin(dir, stateName, currentName), []byte(engine+"\n")),
			disk.WriteFile(fs, fs.PathJoin(dir, identityName), id.append(nil))); err != nil {
			return prepared, err
		}
	}
	return prepared, nil
}

// finishKeeping gives a directory its final name, once it contains its engine.
func (c *Config) finishKeeping(dir, engine string) error {
	name := strings.TrimPrefix(c.FS.PathBase(dir), keepingPrefix+engine+"-")
	path, err := c.renameUniquely(dir, name)
	switch {
	case err != nil:
	case strings.HasPrefix(name, keptPrefix):
		c.Logger.Warn("kept the replaced state; delete it once you trust the cluster's data", "dir", path)
	default:
		c.Logger.Info("kept the damaged state until all voters have been compared", "dir", path)
	}
	return err
}

// renameUniquely moves dir to name in the member's directory. If that exists, it adds a number.
func (c *Config) renameUniquely(dir, name string) (string, error) {
	for n, path := 2, c.path(name); ; n, path = n+1, c.path(fmt.Sprintf("%s-%d", name, n)) {
		if _, err := c.FS.Stat(path); errors.Is(err, iofs.ErrNotExist) {
			return path, errors.Join(c.FS.Rename(dir, path), disk.SyncDir(c.FS, c.Dir))
		} else if err != nil {
			return "", err
		}
	}
}

// resumeKeeping finishes or deletes the prepared directories. It runs after the state has been
// opened, which has moved the engines that were replaced. A placeholder moves none, so it keeps its
// preparations if they are complete.
func (d *Dir) resumeKeeping() error {
	c, fs := d.cfg, d.cfg.FS
	prepared, err := c.named(keepingPrefix)
	for _, dir := range prepared {
		names, listErr := fs.List(fs.PathJoin(dir, stateName))
		_, idErr := fs.Stat(fs.PathJoin(dir, identityName))
		switch i := slices.IndexFunc(names, func(n string) bool { return strings.HasPrefix(n, enginePrefix) }); {
		case listErr != nil && !errors.Is(listErr, iofs.ErrNotExist):
			err = errors.Join(err, listErr)
		case i >= 0:
			err = errors.Join(err, c.finishKeeping(dir, names[i]))
		case d.State.Refusal() == nil || idErr != nil:
			err = errors.Join(err, fs.RemoveAll(dir))
		}
	}
	return err
}

// renameDamagedStates gives the states that were merely damaged another prefix.
func (d *Dir) renameDamagedStates(prefix string) error {
	d.recording.Lock()
	defer d.recording.Unlock()
	c := d.cfg
	dirs, err := c.named(damagedStatePrefix)
	for _, dir := range dirs {
		_, renameErr := c.renameUniquely(dir, prefix+strings.TrimPrefix(c.FS.PathBase(dir), damagedStatePrefix))
		err = errors.Join(err, renameErr)
	}
	return err
}

// Kept returns the directories of the replaced states that only an operator deletes.
func (d *Dir) Kept() ([]string, error) {
	paths, err := d.cfg.named(keptPrefix)
	slices.Sort(paths)
	return paths, err
}

// removeNamed deletes what begins with prefix in the member's directory.
func (c *Config) removeNamed(prefix string) error {
	paths, err := c.named(prefix)
	for _, path := range paths {
		err = errors.Join(err, c.FS.RemoveAll(path))
	}
	return err
}
