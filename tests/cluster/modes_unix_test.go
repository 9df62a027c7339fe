//go:build unix

package cluster_test

import (
	"bytes"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/boltlog"
)

// firstWrite calls a function before the first write, while the backup's checkpoint exists.
type firstWrite struct {
	bytes.Buffer
	before func()
}

func (w *firstWrite) Write(p []byte) (int, error) {
	if w.Len() == 0 {
		w.before()
	}
	return w.Buffer.Write(p)
}

// TestOwnerOnly checks the mode of everything that the library creates if the umask allows
// anything.
func TestOwnerOnly(t *testing.T) {
	root := t.TempDir()
	defer syscall.Umask(syscall.Umask(0))
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	walk := func() {
		filepath.Walk(root, func(name string, info fs.FileInfo, err error) error {
			if err == nil && name != root && info.Mode()&0o077 != 0 {
				t.Errorf("%s has mode %v", strings.TrimPrefix(name, root), info.Mode())
			}
			return nil
		})
	}
	dir := filepath.Join(root, "parent", "data")
	db, err := replkv.Open(replkv.Config{Dir: dir})
	check(db, err)
	defer db.Close()
	check(db.Set(t.Context(), "k", make([]byte, 1000)))
	backup := &firstWrite{before: walk}
	check(db.Backup(t.Context(), backup))
	check(nil, db.Close())
	check(replkv.Restore(t.Context(), replkv.Config{Dir: filepath.Join(root, "restored")}, backup))
	check(replkv.Recover(t.Context(), replkv.Config{Dir: filepath.Join(root, "recovered")}, dir))
	l, err := boltlog.Open(filepath.Join(root, "bolt"), boltlog.Options{})
	check(l, err)
	s, err := store.Open(filepath.Join(root, "state"), store.Options{})
	check(s, err)
	check(nil, errors.Join(l.Close(), s.Close()))
	walk()
}

func TestReadableDirectoryWarning(t *testing.T) {
	for mode, want := range map[fs.FileMode]int{0o700: 0, 0o750: 1, 0o701: 1} {
		dir := t.TempDir()
		if err := os.Chmod(dir, mode); err != nil {
			t.Fatal(err)
		}
		var log bytes.Buffer // read after Close
		db, err := replkv.Open(replkv.Config{Dir: dir, Logger: slog.New(slog.NewTextHandler(&log, nil))})
		if err != nil {
			t.Fatal(err)
		}
		db.Close()
		if got := strings.Count(log.String(), "other users can read"); got != want {
			t.Errorf("mode %v: %d warnings, want %d", mode, got, want)
		}
		if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != mode {
			t.Errorf("mode %v was changed: %v", mode, err)
		}
	}
}
