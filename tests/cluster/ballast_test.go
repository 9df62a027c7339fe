package cluster_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// sharedDisk is a large disk on which other programs leave only some bytes to the store. It has no
// preallocation, so that the sizes of the files tell how much space they take.
type sharedDisk struct {
	mem  *disk.Mem
	left atomic.Int64
}

func newSharedDisk(mem *disk.Mem) (*sharedDisk, disk.FS) { return newSizedDisk(mem, 100<<30) }

func newSizedDisk(mem *disk.Mem, total int64) (*sharedDisk, disk.FS) {
	d := &sharedDisk{mem: mem}
	d.left.Store(total)
	free := func() int64 { return d.left.Load() - d.used("data") + d.linked() }
	full := faultfs.New(d.mem)
	full.SetFault(faultfs.Fail(syscall.ENOSPC, func(o faultfs.Op) bool {
		return o.Is(faultfs.Write, "") && free() <= 0 || o.Is(faultfs.Syncs, "") && free() < 0 // the last write may have been too long
	}))
	return d, statFS{lacking(full, faultfs.Preallocate, syscall.EOPNOTSUPP), func() (vfs.DiskUsage, error) {
		return vfs.DiskUsage{TotalBytes: uint64(total), AvailBytes: uint64(max(0, free()))}, nil
	}}
}

// used returns the size of a file, or of all files in a directory.
func (d *sharedDisk) used(name string) (n int64) {
	info, err := d.mem.Stat(name)
	if err != nil {
		return 0 // it has just been deleted
	}
	if !info.IsDir() {
		return info.Size()
	}
	names, _ := d.mem.List(name)
	for _, child := range names {
		n += d.used(path.Join(name, child))
	}
	return n
}

// linked returns the size of the files in checkpoints that are hard links to files of the state.
func (d *sharedDisk) linked() (n int64) {
	seen := map[string]bool{}
	var walk func(dir string)
	walk = func(dir string) {
		names, _ := d.mem.List(dir)
		for _, name := range names {
			switch ext := path.Ext(name); {
			case ext != ".sst" && ext != ".blob":
				walk(path.Join(dir, name))
			case seen[name]:
				n += d.used(path.Join(dir, name))
			default:
				seen[name] = true
			}
		}
	}
	walk("data/state")
	return n
}

// TestBallastSuffices lets other programs take the last byte of the disk after the process was
// killed. The store must open, delete everything and compact. Tiny keys need the most space for
// their size, especially while all of them are only in the log.
func TestBallastSuffices(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	for _, keys := range []int{1, 70_000} {
		synctest.Test(t, func(t *testing.T) {
			ctx := t.Context()
			d, fs := newSharedDisk(disk.NewMem())
			db := openAlone(t, fs, replkv.Config{})
			for from := 0; from < keys; from += 5000 {
				var txn replkv.Txn
				for i := range min(keys, 5000) {
					txn.Then = append(txn.Then, replkv.SetOp(fmt.Sprintf("%x", (from+i)*7919%keys), nil))
				}
				_, err := db.Txn(ctx, txn)
				noErrors(t, err)
			}
			time.Sleep(2 * time.Second) // the file is fitted once a second
			after, fs := newSharedDisk(disk.CrashWith(d.mem, vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(0, 0))}))
			noErrors(t, db.Close())

			after.left.Store(after.used("data"))
			db = openAlone(t, fs, replkv.Config{})
			if _, err := db.Set(ctx, "k", nil); !errors.Is(err, replkv.ErrQuota) {
				t.Errorf("Set on a full disk: %v", err)
			}
			res, err := db.ClearRange(ctx, replkv.All())
			if err != nil || res.Deleted != int64(keys) {
				t.Fatalf("deleted %d of %d keys: %v", res.Deleted, keys, err)
			}
			noErrors(t, db.Compact(ctx, res.Revision))
			time.Sleep(time.Minute)
			noErrors(t, db.Err(), db.Close())
		})
	}
}

func TestBallastFollowsStore(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d, fs := newSharedDisk(disk.NewMem())
		want := func(when string, least, most int64) {
			t.Helper()
			time.Sleep(time.Minute)
			if n := d.used("data/ballast") >> 20; n < least || n > most {
				t.Errorf("%s, the ballast file has %d MiB, want %d to %d", when, n, least, most)
			}
		}
		noErrors(t, openAlone(t, fs, replkv.Config{}).Close(), disk.Occupy(fs, "data/ballast", 20<<20))
		db := openAlone(t, fs, replkv.Config{})
		want("in an empty store that had a larger one", 8, 8)
		writeNoise(t, db, 512)
		want("with 4 MiB of data", 24, 44)
	})
}

// fewInodes is a disk on which other programs leave only some inodes to the store.
type fewInodes struct {
	disk.FS
	mem  *disk.Mem
	left atomic.Int64
}

func newFewInodes(mem *disk.Mem) *fewInodes {
	full := faultfs.New(mem)
	d := &fewInodes{FS: full, mem: mem}
	d.left.Store(1000)
	full.SetFault(faultfs.Fail(syscall.ENOSPC, func(o faultfs.Op) bool { return o.Is(faultfs.Create, "") && d.free() == 0 }))
	return d
}

func (d *fewInodes) used(name string) int64 {
	n := int64(1)
	if info, err := d.mem.Stat(name); err == nil && info.IsDir() {
		names, _ := d.mem.List(name)
		for _, child := range names {
			n += d.used(path.Join(name, child))
		}
	}
	return n
}

func (d *fewInodes) free() int64 { return max(0, d.left.Load()-d.used("data")) }

func (d *fewInodes) Limits(string) []disk.Limit {
	return []disk.Limit{{Resource: disk.Inodes, Free: d.free(), Total: 1000}}
}

func TestOutOfInodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, d := t.Context(), newFewInodes(disk.NewMem())
		db := openAlone(t, d, replkv.Config{})
		refuses := func() {
			t.Helper()
			_, err := db.Set(ctx, "k", nil)
			if s := db.Status(); !errors.Is(err, replkv.ErrQuota) || s.Disk != "full" || !strings.Contains(s.Health.Reason, "inodes") {
				t.Errorf("Set: %v; the disk is %s; %v", err, s.Disk, s.Health)
			}
		}
		writeNoise(t, db, 16)
		d.left.Store(d.used("data") + 200)
		time.Sleep(2 * time.Second) // the disk is measured once a second
		refuses()
		noErrors(t, db.Close())

		d.left.Store(d.used("data"))
		db = openAlone(t, d, replkv.Config{})
		refuses()
		res, err := db.ClearRange(ctx, replkv.All())
		noErrors(t, err, db.Compact(ctx, res.Revision))

		d.left.Store(1000)
		time.Sleep(2 * time.Second)
		_, err = db.Set(ctx, "k", nil)
		if noErrors(t, err); d.used("data/ballast-inodes") < 32 {
			t.Error("the ballast was not created again")
		}
	})
}
