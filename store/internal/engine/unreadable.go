package engine

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"slices"
	"strings"

	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/internal/oserr"
)

// inaccessible reports whether the operating system has refused to read a file whose data may be
// intact. That is no damage, so it must not lead to a repair.
func inaccessible(err error) bool {
	return (IsErrno(err) || errors.Is(err, iofs.ErrPermission)) && !errors.Is(err, iofs.ErrNotExist) && !oserr.DataLost(err)
}

// CheckReadable returns an error if a table or value file in dir cannot be opened. Pebble opens
// these files only when it needs them, so the store would start, and then fail at some read or
// compaction. The error is never kv.ErrCorrupt, because the data may well be intact.
func CheckReadable(fs disk.FS, dir string) error {
	names, err := fs.List(dir)
	if err != nil {
		return fmt.Errorf("state: %w", err)
	}
	slices.Sort(names)
	for _, name := range names {
		if !strings.HasSuffix(name, ".sst") && !strings.HasSuffix(name, ".blob") {
			continue
		}
		f, err := fs.Open(fs.PathJoin(dir, name))
		if err == nil {
			err = f.Close()
		}
		if errors.Is(err, iofs.ErrPermission) {
			return fmt.Errorf("state: cannot read file %s: %w; give this user access to all files in %s", name, err, dir)
		} else if err != nil && !errors.Is(err, iofs.ErrNotExist) { // Pebble knows whether it needs a missing file
			return fmt.Errorf("state: cannot read file %s: %w", name, err)
		}
	}
	return nil
}
