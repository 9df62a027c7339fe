package cluster_test

import (
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/raftlog"
)

// onFullSmallDisk fills a disk of 64 MiB with a single store, starts that again, and calls test
// with the number of its keys. The cache is the default of a machine with 8 GiB, whose usual
// memtable would exceed the disk's reserve.
func onFullSmallDisk(t *testing.T, test func(t *testing.T, db *replkv.DB, keys int)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, fs := newSizedDisk(disk.NewMem(), 64<<20)
		cfg := replkv.Config{CacheBytes: 1 << 30}
		db := openAlone(t, fs, cfg)
		keys := fillUpTo(t, db, math.MaxInt)
		noErrors(t, db.Close())
		test(t, openAlone(t, fs, cfg), keys)
	})
}

// fillUpTo writes that many values of 50 kB, or fewer if the store becomes full, and returns their
// number.
func fillUpTo(t *testing.T, db *replkv.DB, most int) (keys int) {
	value, random := make([]byte, 50_000), rand.NewChaCha8([32]byte{})
	for ; keys < most; keys++ {
		random.Read(value)
		_, err := db.Set(t.Context(), fmt.Sprint(keys), value)
		if errors.Is(err, replkv.ErrQuota) {
			break
		}
		noErrors(t, err)
		time.Sleep(20 * time.Millisecond)
	}
	return keys
}

// deleteEveryThird leaves live values in every file, so that freeing any of them takes a copy.
func deleteEveryThird(t *testing.T, db *replkv.DB, keys int) {
	var txn replkv.Txn
	for i := 0; i < keys; i += 3 {
		txn.Then = append(txn.Then, replkv.DeleteOp(replkv.Key(fmt.Sprint(i))))
	}
	res, err := db.Txn(t.Context(), txn)
	noErrors(t, err, db.Compact(t.Context(), res.Revision))
}

func wantSpaceAgain(t *testing.T, db *replkv.DB, keys int) {
	until(t, "writes are still refused", func() bool { return !db.Status().QuotaExceeded })
	_, err := db.Set(t.Context(), "again", nil)
	noErrors(t, err, db.Scrub(t.Context()))
	if n, err := db.Count(t.Context(), replkv.All()); err != nil || int(n) != keys*2/3+1 {
		t.Errorf("%d of %d keys are left: %v", n, keys, err)
	}
}

func TestFullSmallDiskFreesSpace(t *testing.T) {
	sweep.Heavy(t)
	onFullSmallDisk(t, func(t *testing.T, db *replkv.DB, keys int) {
		deleteEveryThird(t, db, keys)
		wantSpaceAgain(t, db, keys)
	})
}

// TestDeletionDuringBackupOnFullDisk checks that no copy uses the reserve while a backup keeps the
// old files.
func TestDeletionDuringBackupOnFullDisk(t *testing.T) {
	sweep.Heavy(t)
	onFullSmallDisk(t, func(t *testing.T, db *replkv.DB, keys int) {
		r, w := io.Pipe()
		go func() {
			_, err := db.Backup(t.Context(), w)
			w.CloseWithError(err)
		}()
		_, err := io.CopyN(io.Discard, r, 1<<20)
		noErrors(t, err)
		deleteEveryThird(t, db, keys)
		before := db.Status().StateBytes
		time.Sleep(20 * time.Second)
		if after := db.Status().StateBytes; after < before-1<<20 || after > before+1<<20 {
			t.Errorf("the state has gone from %d to %d bytes, so it has copied values", before, after)
		}
		_, err = io.Copy(io.Discard, r)
		noErrors(t, err, db.Err())
		wantSpaceAgain(t, db, keys)
	})
}

// TestCopyThatDoesNotFitWaits has a segment of 15 MB, of which 10 MB stay. Half of its changes are
// gone, because the deletions count too. The store as a whole may compress well, and newer writes
// may wait for a flush.
func TestCopyThatDoesNotFitWaits(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	for _, c := range []struct{ compressible, unflushed, free int }{{0, 0, 9}, {65, 0, 9}, {0, 6, 13}} { // in MB
		synctest.Test(t, func(t *testing.T) {
			d, fs := newSharedDisk(disk.NewMem())
			db := openAlone(t, fs, replkv.Config{LogStore: func(dir string) (replkv.LogStore, error) {
				l, err := raftlog.Open(dir, raftlog.Options{FS: fs})
				return struct{ *raftlog.Log }{l}, err // the built-in log would make space for the copy
			}})
			for i := range c.compressible {
				_, err := db.Set(t.Context(), fmt.Sprint("zeros/", i), make([]byte, 1<<20))
				noErrors(t, err)
			}
			keys := fillUpTo(t, db, 300)
			_, err := db.Backup(t.Context(), io.Discard) // flushes the state
			noErrors(t, err)
			time.Sleep(30 * time.Second)
			value, random := make([]byte, 1<<20), rand.NewChaCha8([32]byte{1})
			for i := range c.unflushed {
				random.Read(value)
				_, err := db.Set(t.Context(), fmt.Sprint("late/", i), value)
				noErrors(t, err)
			}
			d.left.Store(d.used("data") + int64(c.free)*1_000_000)
			deleteEveryThird(t, db, keys)
			time.Sleep(20 * time.Second)
			noErrors(t, db.Err())

			before := db.Status().StateBytes
			d.left.Add(20_000_000)
			until(t, "nothing is freed, although there is space for it", func() bool { return db.Status().StateBytes < before-4_000_000 })
		})
	}
}
