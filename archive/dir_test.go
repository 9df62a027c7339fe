package archive_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

func TestBuckets(t *testing.T) {
	for name, b := range map[string]archive.Bucket{"directory": archive.Dir(filepath.Join(t.TempDir(), "a", "b")), "memory": &membucket.Bucket{}} {
		if err := membucket.Check(t.Context(), b, 100_000); err != nil {
			t.Errorf("the %s bucket fails the conformance check: %v", name, err)
		}
	}
}

// A disk that is not mounted must not look like an empty archive.
func TestMissingDirIsNotEmpty(t *testing.T) {
	var last error
	for _, last = range archive.Dir(filepath.Join(t.TempDir(), "missing")).List(t.Context(), "a/", "") {
	}
	if !errors.Is(last, fs.ErrNotExist) {
		t.Errorf("got %v, want fs.ErrNotExist", last)
	}
}

func TestDirStaysInside(t *testing.T) {
	if err := archive.Dir(t.TempDir()).Put(t.Context(), "../outside", strings.NewReader("x"), 1); err == nil {
		t.Error("Put has written outside the directory")
	}
}

func TestDirRemovesAbandonedFiles(t *testing.T) {
	root := t.TempDir()
	old, fresh := filepath.Join(root, ".partial", "old"), filepath.Join(root, ".partial", "fresh")
	err := errors.Join(os.Mkdir(filepath.Dir(old), 0o700), os.WriteFile(old, nil, 0o600), os.WriteFile(fresh, nil, 0o600),
		os.Chtimes(old, time.Time{}, time.Now().Add(-2*time.Hour)), archive.Dir(root).Put(t.Context(), "a", strings.NewReader("x"), 1))
	if err != nil {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(filepath.Dir(old)); err != nil || len(left) != 1 || left[0].Name() != "fresh" {
		t.Errorf("%v and the error %v are left, want only the file that another member may be writing", left, err)
	}
}

func TestDirFollowsLinks(t *testing.T) {
	sweep.WineLacks(t, "symbolic links")
	root, elsewhere := t.TempDir(), t.TempDir()
	if err := os.Symlink(elsewhere, filepath.Join(root, "a")); err != nil {
		t.Skip(err)
	}
	if err := membucket.Check(t.Context(), archive.Dir(root), 100); err != nil {
		t.Error(err)
	}
	if _, err := os.Readlink(filepath.Join(root, "a")); err != nil {
		t.Error(err)
	}
}
