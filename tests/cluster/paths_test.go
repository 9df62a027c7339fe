package cluster_test

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// TestPathChangesMeaning opens a store by a path that then leads to another directory. The store
// must keep using the first one, also for the files that it creates later.
func TestPathChangesMeaning(t *testing.T) {
	must := func(t *testing.T, errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	for name, point := range map[string]func(t *testing.T, target string) (path string){
		"working directory": func(t *testing.T, target string) string {
			t.Chdir(target)
			return "data"
		},
		"symbolic link": func(t *testing.T, target string) string {
			sweep.WineLacks(t, "symbolic links")
			link := filepath.Join(filepath.Dir(target), "current")
			os.Remove(link)
			if err := os.Symlink(target, link); err != nil {
				t.Skip(err)
			}
			return filepath.Join(link, "data")
		},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			first, second := filepath.Join(root, "first"), filepath.Join(root, "second")
			must(t, os.Mkdir(first, 0o700), os.Mkdir(second, 0o700))
			db, err := replkv.Open(replkv.Config{Dir: point(t, first)})
			must(t, err)
			defer db.Close()
			point(t, second)
			_, setErr := db.Set(t.Context(), "k", []byte("v"))
			_, backupErr := db.Backup(t.Context(), io.Discard)
			must(t, setErr, backupErr, db.Close())
			if files, err := os.ReadDir(second); err != nil || len(files) > 0 {
				t.Errorf("the other directory contains %v, %v", files, err)
			}
			again, err := replkv.Open(replkv.Config{Dir: filepath.Join(first, "data")})
			must(t, err)
			defer again.Close()
			_, err = again.Get(t.Context(), "k")
			must(t, err)
		})
	}
}
