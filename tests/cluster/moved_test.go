//go:build unix

package cluster_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv"
)

func openWithKey(t *testing.T, dir, key string) *replkv.DB {
	t.Helper()
	db, err := replkv.Open(replkv.Config{Dir: dir})
	noErrors(t, err)
	t.Cleanup(func() { db.Close() })
	_, err = db.Set(t.Context(), key, nil)
	noErrors(t, err)
	return db
}

// filesIn returns the contents of all files below dir.
func filesIn(t *testing.T, dir string) map[string]string {
	files := map[string]string{}
	noErrors(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		var content []byte
		if err == nil && !entry.IsDir() && !strings.HasPrefix(entry.Name(), "ballast") {
			content, err = os.ReadFile(path)
		}
		files[path] = string(content)
		return err
	}))
	return files
}

// awaitRest waits until no file below dir has been created, renamed or written for a second.
func awaitRest(t *testing.T, dir string) {
	var last string
	for same, end := 0, time.Now().Add(time.Minute); same < 20; time.Sleep(50 * time.Millisecond) {
		var now strings.Builder
		err := filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
			if err == nil {
				fmt.Fprintln(&now, path, info.Size(), info.ModTime())
			}
			return err
		})
		if same++; err != nil || now.String() != last { // a file may be renamed during the walk
			same, last = 0, now.String()
		}
		if time.Now().After(end) {
			t.Fatalf("the store does not come to rest: %v\n%s", err, last)
		}
	}
}

func TestStoreStopsWhenItsDirectoryMoves(t *testing.T) {
	for _, part := range []string{".", "state", "log"} {
		t.Run(part, func(t *testing.T) {
			t.Parallel()
			root := t.TempDir()
			dir := filepath.Join(root, "data")
			db := openWithKey(t, dir, "k")
			noErrors(t, os.Rename(filepath.Join(dir, part), filepath.Join(root, "away")))
			select {
			case <-db.Done():
			case <-time.After(time.Minute):
			}
			if _, err := db.Set(t.Context(), "k", nil); !errors.Is(err, replkv.ErrClosed) || !strings.Contains(err.Error(), "deleted, moved or replaced") {
				t.Errorf("Set: %v", err)
			}
		})
	}
}

func TestOldRunChangesNothingInNewDirectory(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	dir, prepared := filepath.Join(root, "data"), filepath.Join(root, "prepared")
	noErrors(t, openWithKey(t, prepared, "new").Close())
	old := openWithKey(t, dir, "old")
	awaitRest(t, dir) // package pinned tests a call that is under way at the move
	noErrors(t, os.Rename(dir, dir+".old"), os.Rename(prepared, dir))
	before := filesIn(t, dir)
	for i := range 20 { // enough for a new file of the log
		if _, err := old.Set(t.Context(), fmt.Sprint(i), make([]byte, 1<<20)); err != nil {
			break
		}
	}
	old.Close() // whether it reports the move depends on who has noticed that first
	after := filesIn(t, dir)
	for path, content := range after {
		if was, ok := before[path]; !ok || content != was {
			t.Errorf("the old run has written %s in the new store", path)
		}
	}
	for path := range before {
		if _, ok := after[path]; !ok {
			t.Errorf("the old run has removed %s from the new store", path)
		}
	}
	saved := filepath.Join(root, "saved") // the failed engine keeps its lock
	noErrors(t, os.CopyFS(saved, os.DirFS(dir+".old")))
	_, err := openWithKey(t, saved, "k").Get(t.Context(), "old")
	noErrors(t, err)
}

func TestReplacedLockDoesNotStopTheStore(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	db := openWithKey(t, dir, "k")
	noErrors(t, os.Remove(filepath.Join(dir, "LOCK")), os.WriteFile(filepath.Join(dir, "LOCK"), nil, 0o600), db.Close())
	_, err := openWithKey(t, dir, "other").Get(t.Context(), "k")
	noErrors(t, err)
}
