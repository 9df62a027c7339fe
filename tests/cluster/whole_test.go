package cluster_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
)

func singleOn(fs disk.FS, dir string) replkv.Config {
	return hook.WithEdges(replkv.Config{Dir: dir}, hook.Edges{FS: fs, SegmentBytes: 8 << 10})
}

// tree returns the contents of all files and folders below dir.
func tree(t *testing.T, fs disk.FS, dir string) map[string]string {
	names, err := fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	out := map[string]string{}
	for _, name := range names {
		name = path.Join(dir, name)
		if info, err := fs.Stat(name); err == nil && info.IsDir() {
			out[name] = ""
			for inner, content := range tree(t, fs, name) {
				out[inner] = content
			}
			continue
		}
		content, _ := disk.ReadFile(fs, name, 1<<20) // only the ballast is larger
		out[name] = string(content)
	}
	return out
}

const wholeKeys = 60

// openedKeys opens a store, and reads all of it.
func openedKeys(ctx context.Context, cfg replkv.Config) (n int, err error) {
	db, err := replkv.Open(cfg)
	if err != nil {
		return 0, err
	}
	defer db.Close()
	for _, err := range db.Scan(ctx, replkv.All()) {
		if err != nil {
			return n, err
		}
		n++
	}
	return n, nil
}

// judgments returns why each way to read a directory does not take it for whole.
func judgments(t *testing.T, fs disk.FS) map[string]error {
	out := map[string]error{}
	before := tree(t, fs, "data")
	info, err := replkv.Inspect(singleOn(fs, "data"))
	if flaw := cmp.Or(info.Lost, info.Damage); flaw != "" {
		err = errors.New(flaw)
	}
	out["Inspect"] = err

	_, out["Recover"] = replkv.Recover(t.Context(), singleOn(fs, "new"), "data")
	if out["Recover"] == nil {
		if n, err := openedKeys(t.Context(), singleOn(fs, "new")); err != nil || n != wholeKeys && info.Lost == "" {
			t.Errorf("Recover has saved %d keys without a warning: %v", n, err)
		}
		if info.Lost != "" {
			out["Recover"] = errors.New(info.Lost)
		}
	}

	r, err := replkv.OpenReadOnly(singleOn(fs, "data"))
	if err == nil {
		err = r.Close()
	}
	out["OpenReadOnly"] = err

	after := tree(t, fs, "data")
	delete(after, "data/LOCK") // a file system in memory has no shared locks
	if delete(before, "data/LOCK"); !reflect.DeepEqual(before, after) {
		t.Error("looking at the directory has changed it")
	}
	n, err := openedKeys(t.Context(), singleOn(fs, "data"))
	if out["Open"] = err; err == nil && n != wholeKeys {
		t.Errorf("Open has found %d keys", n)
	}
	return out
}

// usedStore returns the disk of a single store that has been closed, or killed with writes that
// only its log has.
func usedStore(t *testing.T, killed bool) *disk.Mem {
	mem := disk.NewMem()
	for run := range 2 {
		db, err := replkv.Open(singleOn(mem, "data"))
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		for i := range wholeKeys / 2 {
			if _, err := db.Set(t.Context(), fmt.Sprint(run, "/", i), make([]byte, 20*i)); err != nil {
				t.Fatal(err)
			}
		}
		if run == 1 && killed {
			time.Sleep(2 * time.Second) // the floor file follows the log within a second
			return disk.CrashHard(mem)
		}
		if err := db.Close(); err != nil {
			t.Fatal(err)
		}
	}
	return mem
}

func TestAllAgreeOnMissingFiles(t *testing.T) {
	sweep.Heavy(t)
	for _, killed := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			whole := usedStore(t, killed)
			for name := range tree(t, whole, "data") {
				fs := disk.CrashHard(whole)
				if err := fs.RemoveAll(name); err != nil {
					t.Fatal(err)
				}
				all := judgments(t, fs)
				part, _, _ := strings.Cut(strings.TrimPrefix(name, "data/"), "/")
				for who, err := range all {
					if (err == nil) != (all["Open"] == nil) || err != nil && (!strings.Contains(err.Error(), part) || strings.Contains(err.Error(), "LogStore")) {
						t.Errorf("killed %v, without %s: %s says %v, and Open %v", killed, name, who, err, all["Open"])
					}
				}
			}
		})
	}
}

func TestRecoverSavesTheStateWithoutALog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := usedStore(t, false)
		for name := range tree(t, fs, "data/log") {
			if strings.HasSuffix(name, ".log") {
				if err := fs.Remove(name); err != nil {
					t.Fatal(err)
				}
			}
		}
		for who, err := range judgments(t, fs) {
			if err == nil || !strings.Contains(err.Error(), "the log is missing") {
				t.Errorf(`%s returned %v, want an error containing "the log is missing"`, who, err)
			}
		}
		if n, err := openedKeys(t.Context(), singleOn(fs, "new")); n != wholeKeys || err != nil {
			t.Errorf("the recovered store has %d keys: %v", n, err)
		}
		if err := disk.Mark(fs, "data/log/raft.db"); err != nil {
			t.Fatal(err)
		}
		if _, err := replkv.Recover(t.Context(), singleOn(fs, "other"), "data"); !errors.Is(err, replkv.ErrInvalidConfig) {
			t.Errorf("with the file of another LogStore: %v", err)
		}
	})
}

// TestRefusedOpenLosesNothing removes files, and puts them back after Open has refused the
// directory.
func TestRefusedOpenLosesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		whole := disk.NewMem()
		cfg := func(fs disk.FS) replkv.Config { return hook.WithEdges(replkv.Config{Dir: "data"}, hook.Edges{FS: fs}) } // one log file
		for run := range 2 {
			db, err := replkv.Open(cfg(whole))
			noErrors(t, err)
			_, err = db.Set(t.Context(), fmt.Sprint(run), nil)
			noErrors(t, err)
			time.Sleep(2 * time.Second) // the floor file follows the log within a second
			if run == 1 {
				whole = disk.CrashHard(whole)
			}
			noErrors(t, db.Close())
		}
		for pattern, tries := range map[string]int{"data/log/*.log": 8, "data/state/*/marker.manifest.*": 1} {
			var names []string
			for name := range tree(t, whole, "data") {
				if found, _ := path.Match(pattern, name); found {
					names = append(names, name)
				}
			}
			for range tries { // the order of log files with the same number is random
				fs := disk.CrashHard(whole)
				for _, name := range names {
					noErrors(t, fs.Rename(name, path.Base(name)))
				}
				before := tree(t, fs, "data/state")
				if _, err := openedKeys(t.Context(), cfg(fs)); !errors.Is(err, replkv.ErrCorrupt) {
					t.Fatalf("without %s: %v", pattern, err)
				}
				for name := range before {
					if _, err := fs.Stat(name); err != nil && strings.HasSuffix(name, ".sst") {
						t.Errorf("without %s: %v", pattern, err)
					}
				}
				for _, name := range names {
					noErrors(t, fs.Rename(path.Base(name), name))
				}
				if n, err := openedKeys(t.Context(), cfg(fs)); n != 2 || err != nil {
					t.Fatalf("with %s put back: %d keys, %v", pattern, n, err)
				}
			}
		}
	})
}
