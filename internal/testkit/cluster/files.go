package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/store/disk"
)

// Files returns the names of the non-empty files below dir, in order.
func Files(fs disk.FS, dir string) (out []string) {
	names, _ := fs.List(dir)
	slices.Sort(names)
	for _, base := range names {
		name := fs.PathJoin(dir, base)
		info, err := fs.Stat(name)
		switch {
		case err != nil:
		case info.IsDir():
			out = append(out, Files(fs, name)...)
		case info.Size() > 0:
			out = append(out, name)
		}
	}
	return out
}

// CheckSize returns an error unless the size that db reports is that of its state's files. It waits
// for flushes, compactions and deletions in progress. A store that has stopped reports no size.
func CheckSize(db *replkv.DB) error {
	var reported, found int64
	err := Poll(Timeout, func() bool {
		reported, found = db.Status().StateBytes, stateBytes(hook.Inspect(db))
		return reported == found || db.Err() != nil
	})
	if err != nil {
		return fmt.Errorf("the status reports a state of %d bytes, but its files have %d bytes", reported, found)
	}
	return nil
}

// stateBytes returns the size of the live engine's files.
func stateBytes(in hook.Insides) (n int64) {
	fs := in.FS
	for fs.Unwrap() != nil { // the test's faults must not affect the check
		fs = fs.Unwrap()
	}
	engine, _ := disk.ReadFile(fs, fs.PathJoin(in.Dir, "state", "CURRENT"), 256)
	for _, name := range Files(fs, fs.PathJoin(in.Dir, "state", strings.TrimSpace(string(engine)))) {
		if info, err := fs.Stat(name); err == nil {
			n += info.Size()
		}
	}
	return n
}

// Kept returns the states on a member's disk that were replaced because they differed from the majority's.
func Kept(fs disk.FS) []string {
	names, _ := fs.List("data")
	return slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, "kept-") })
}

// Flip inverts a bit of a file in place, so that those who have the file open see the change.
func Flip(fs disk.FS, name string, bit int64) error {
	if _, err := fs.Stat(name); err != nil { // otherwise the file would be created
		return err
	}
	f, err := fs.OpenReadWrite(name, "unspecified")
	if err != nil {
		return err
	}
	b := make([]byte, 1)
	if _, err = f.ReadAt(b, bit/8); err == nil {
		b[0] ^= 1 << (bit % 8)
		_, err = f.WriteAt(b, bit/8)
	}
	return errors.Join(err, f.Sync(), f.Close())
}
