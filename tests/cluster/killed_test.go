package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"testing"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// withoutLocks is the disk of a process that will be killed. The kernel would release its locks,
// but a failed engine keeps them.
type withoutLocks struct{ disk.FS }

func (fs withoutLocks) Lock(name string) (io.Closer, error) {
	lock, err := fs.FS.Lock(name)
	if err != nil {
		return nil, err
	}
	return io.NopCloser(nil), lock.Close()
}

func openSingleOn(fs disk.FS) (*replkv.DB, error) {
	return replkv.Open(hook.WithEdges(singleConfig(), hook.Edges{FS: fs}))
}

// TestKilledOpenThenPowerFailure kills a process at each file operation of a new store's Open. What
// the process has written stays in the page cache. A second process opens the store and writes a
// key. The power fails at each sync and marker of that process, and after the write. The store must
// open after each failure, and must have the key if the write was acknowledged.
func TestKilledOpenThenPowerFailure(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	seed := sweep.Seed()
	kills, failures := 0, 0
	for k := 1; !t.Failed(); k += stride(11, 29) {
		mem := disk.NewMem()
		fs := faultfs.New(withoutLocks{mem})
		fs.SetFault(faultfs.Fail(faultfs.ErrKilled, faultfs.From(k)))
		db, err := openSingleOn(fs)
		if err == nil {
			fs.Kill()
			db.Close()
		} else if fs.Ops() < k {
			t.Fatalf("Open failed before the kill at operation %d: %v", k, err)
		}
		kills++
		during, after, reopenErr := reopenAndCrash(mem, seed+uint64(k)*1000)
		if reopenErr != nil {
			t.Fatalf("killed at operation %d: the next process failed: %v", k, reopenErr)
		}
		for i, f := range during {
			if !f.at.Is(faultfs.Create, "marker.manifest.") && !sweep.Tries(i+k, 7) {
				continue
			}
			failures++
			if err := checkSingle(f.left, nil); err != nil {
				t.Errorf("seed %d, killed at operation %d, power failure at %+v: %v, want a working store", seed, k, f.at, err)
			}
		}
		failures++
		if err := checkSingle(after, map[string]bool{"acknowledged": true}); err != nil {
			t.Errorf("killed at operation %d, power failure after a write: %v, want the key", k, err)
		}
		if err == nil { // Open has fewer than k operations
			break
		}
	}
	t.Logf("%d kills, %d power failures", kills, failures)
}

// A powerFailure is what is left on a disk that loses power at an operation.
type powerFailure struct {
	at   faultfs.Op
	left *disk.Mem
}

// reopenAndCrash opens the store and writes a key. It returns what a power failure would leave
// before each sync, when Pebble creates a marker file, and after the write.
func reopenAndCrash(mem *disk.Mem, seed uint64) (during []powerFailure, after *disk.Mem, err error) {
	var mu sync.Mutex
	var failures []powerFailure
	fs := faultfs.New(mem)
	fs.SetFault(func(o faultfs.Op) error {
		mu.Lock()
		defer mu.Unlock()
		switch {
		case o.Is(faultfs.Syncs, ""):
			failures = append(failures, powerFailure{o, disk.Crash(mem, seed+uint64(o.N))})
		case o.Is(faultfs.Create, "marker."):
			// In the worst case, the marker survives, and nothing else that has not been synced.
			left := disk.CrashHard(mem)
			failures = append(failures, powerFailure{o, left})
			return errors.Join(disk.MkdirAll(left, left.PathDir(o.Path)), disk.Mark(left, o.Path))
		}
		return nil
	})
	db, err := openSingleOn(fs)
	if err != nil {
		return nil, nil, fmt.Errorf("open: %w", err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	_, err = db.Set(ctx, "acknowledged", nil)
	after = disk.CrashHard(mem)
	mu.Lock()
	during = failures
	mu.Unlock()
	return during, after, errors.Join(err, db.Close())
}
