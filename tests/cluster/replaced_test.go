package cluster_test

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"iter"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
	"github.com/replkv/replkv/store/disk"
)

// link is one store's way to a bucket, which can be cut.
type link struct {
	archive.Bucket
	cut   atomic.Bool
	noLog atomic.Bool // only the uploads of the log fail
}

func (l *link) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	if l.cut.Load() || l.noLog.Load() && strings.Contains(name, "/log/") {
		return membucket.ErrFault
	}
	return l.Bucket.Put(ctx, name, r, size)
}

func (l *link) List(ctx context.Context, prefix, after string) iter.Seq2[archive.Object, error] {
	if l.cut.Load() {
		return func(yield func(archive.Object, error) bool) { yield(archive.Object{}, membucket.ErrFault) }
	}
	return l.Bucket.List(ctx, prefix, after)
}

// runOnce opens a single store, sets a key, and stops the store.
func runOnce(t *testing.T, cfg replkv.Config, key string) {
	t.Helper()
	db := openSingle(t, cfg)
	noErrors(t, errorOf(db.Set(t.Context(), key, nil)), db.Shutdown(t.Context()))
}

func wantKeys(t *testing.T, db *replkv.DB, keys ...string) {
	t.Helper()
	for _, key := range keys {
		if !exists(t, db, key) {
			t.Errorf("the store lacks %q", key)
		}
	}
}

func awaitStop(t testing.TB, db *replkv.DB, limit time.Duration) error {
	t.Helper()
	select {
	case <-db.Done():
	case <-time.After(limit):
		t.Fatalf("the store still runs after %v, and is %v", limit, db.Status().Health)
	}
	return db.Err()
}

// givesUpDirectory starts a member whose writes its successor has, and waits until it has stopped.
func (c *Cluster) givesUpDirectory(i int) {
	c.t.Helper()
	err := c.in.Open(i) // the archive may answer before Open returns
	if err == nil {
		err = awaitStop(c.t, c.DB(i), time.Minute)
		c.Crash(i)
	}
	if !strings.Contains(err.Error(), "it begins with an empty directory") {
		c.t.Fatalf("member %d has stopped with %v, want the advice to start it again", i, err)
	}
}

// Neither a key that has expired since, nor a call that has changed nothing, counts as a write.
func TestJobReturnsToAnEarlierDirectory(t *testing.T) {
	for _, runsElsewhere := range []int{1, 8} {
		synctest.Test(t, func(t *testing.T) {
			b := &farBucket{delay: 100 * time.Millisecond}
			here := withoutDisk(b)
			db := openSingle(t, here)
			setFor(t, db, "brief", time.Minute)
			noErrors(t, errorOf(db.Set(t.Context(), "first", nil)))
			time.Sleep(10 * time.Second)
			noErrors(t, errorOf(db.Delete(t.Context(), "absent")), db.Shutdown(t.Context()))
			for range runsElsewhere {
				runOnce(t, withoutDisk(b), "second")
				time.Sleep(time.Hour)
			}
			runOnce(t, here, "third")
			wantKeys(t, openSingle(t, withoutDisk(b)), "first", "second", "third")
		})
	}
}

// replacedCopies returns the paths of the old data in a directory.
func replacedCopies(t *testing.T, mem *disk.Mem) (paths []string) {
	t.Helper()
	names, err := mem.List("data")
	noErrors(t, err)
	for _, name := range names {
		if strings.HasPrefix(name, "replaced-") {
			paths = append(paths, "data/"+name)
		}
	}
	return paths
}

// wantReplacedCopy checks that a directory has kept old data with a key.
func wantReplacedCopy(t *testing.T, mem *disk.Mem, key string) {
	t.Helper()
	paths := replacedCopies(t, mem)
	if len(paths) != 1 {
		t.Fatalf("the directory has the copies %q, want one", paths)
	}
	wantKeys(t, openSingle(t, hook.WithEdges(replkv.Config{Dir: paths[0]}, hook.Edges{FS: disk.CrashWith(mem, vfs.CrashCloneCfg{})})), key)
}

// The names of the objects say that the successor has all writes, but its base is damaged.
func TestReplacedDataStaysUntilTheRestoreHasWorked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := new(farBucket)
		mem := disk.NewMem()
		here := hook.WithEdges(withoutDisk(b), hook.Edges{FS: mem})
		runOnce(t, here, "first")
		noErrors(t, disk.WriteFile(mem, "data/replacing-disks.txt", nil)) // a user's file must not matter
		runOnce(t, withoutDisk(b), "second")
		damaged := b.Clone()
		for _, name := range damaged.Names(".base") {
			damaged.Write(name, []byte("damaged"))
		}
		for _, c := range []struct {
			what    string
			archive archive.Config
		}{
			{"a damaged archive", archive.Config{Bucket: damaged, RestoreEmpty: true}},
			{"an empty archive", archive.Config{Bucket: new(farBucket), RestoreEmpty: true}},
			{"no archive", archive.Config{}},
		} {
			cfg := here
			cfg.Archive = c.archive
			if _, err := replkv.Open(cfg); err == nil || !strings.Contains(err.Error(), "data/replaced-") {
				t.Fatalf("with %s, Open returns %v, want an error that names the old data", c.what, err)
			}
			wantReplacedCopy(t, mem, "first")
		}
		db := openSingle(t, here)
		wantKeys(t, db, "first", "second")
		time.Sleep(time.Second)
		if paths := replacedCopies(t, mem); len(paths) > 0 {
			t.Errorf("after the restore, the directory still has %q", paths)
		}
	})
}

func TestReplacedDataStaysIfTheRestoreLacksIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := new(farBucket)
		mem := disk.NewMem()
		here := hook.WithEdges(withoutDisk(b), hook.Edges{FS: mem})
		runOnce(t, here, "first")
		noErrors(t, openSingle(t, withoutDisk(b)).Close())
		b.SetFaults(func(verb, name string) membucket.Fault {
			if verb == "get" && strings.HasSuffix(name, ".base") {
				return membucket.Fail
			}
			return membucket.None
		})
		if _, err := replkv.Open(here); !errors.Is(err, membucket.ErrFault) {
			t.Fatalf("Open returns %v, want the bucket's error", err)
		}
		other := new(farBucket)
		runOnce(t, withoutDisk(other), "unrelated")
		here.Archive.Bucket = other
		openSingle(t, here)
		time.Sleep(time.Minute)
		wantReplacedCopy(t, mem, "first")
	})
}

// A store must not take over the data of a drill, and one command must bring it back.
func TestDirectoryOutlastsRestoresOfAChosenTimeline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := new(farBucket)
		here := withoutDisk(b)
		runOnce(t, here, "first")
		own := timelines(t, &b.Bucket, 1)[0].Name
		for range 5 {
			drill := withoutDisk(b)
			drill.Archive.Timeline = own
			runOnce(t, drill, "drill")
		}
		_, err := replkv.Open(here)
		if !errors.Is(err, replkv.ErrWrongCluster) {
			t.Fatalf("Open returns %v, want ErrWrongCluster", err)
		}
		_, names, _ := strings.Cut(strings.TrimSuffix(err.Error(), `"`), "retire ARCHIVE ")
		noErrors(t, replkv.RetireTimelines(t.Context(), b, strings.Fields(names)...))
		if db := openSingle(t, here); !exists(t, db, "first") || exists(t, db, "drill") {
			t.Error("the store does not have its own data")
		}
	})
}

// The first directory gets its first revision only at its second start, so that is the higher one.
func TestRestorerThatNeverLedIsReplacedByALaterOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &farBucket{delay: 30 * time.Millisecond}
		runOnce(t, withoutDisk(b), "first")
		early := withoutDisk(b)
		kill(openSingle(t, early))
		time.Sleep(time.Hour)
		runOnce(t, withoutDisk(b), "second")
		time.Sleep(time.Hour)
		wantKeys(t, openSingle(t, early), "first", "second")
	})
}

func TestReplacedDirectoryKeepsItsOtherWrites(t *testing.T) {
	for _, copied := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b := new(farBucket)
			way := &link{Bucket: b}
			mem := disk.NewMem()
			here := hook.WithEdges(withoutDisk(way), hook.Edges{FS: mem})
			runOnce(t, here, "first")
			twin := hook.WithEdges(withoutDisk(b), hook.Edges{FS: disk.CrashWith(mem, vfs.CrashCloneCfg{})})
			way.noLog.Store(true) // if the entries of this start arrived, the twin would begin a branch
			db := openSingle(t, here)
			way.cut.Store(true)
			noErrors(t, errorOf(db.Set(t.Context(), "only here", nil)))
			kill(db)
			way.noLog.Store(false)
			if copied { // the timeline then reaches a higher revision with other writes
				runOnce(t, twin, "one")
				runOnce(t, twin, "two")
			}
			runOnce(t, withoutDisk(b), "second")

			way.cut.Store(false)
			if _, err := replkv.Open(here); !errors.Is(err, replkv.ErrWrongCluster) {
				t.Fatalf("with a copy: %v: Open returns %v, want ErrWrongCluster", copied, err)
			}
			here.Archive = archive.Config{}
			wantKeys(t, openSingle(t, here), "only here")
		})
	}
}

func TestCutOffStoreSavesItsWritesAndStops(t *testing.T) {
	for _, writes := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b := &farBucket{delay: 30 * time.Millisecond}
			way := &link{Bucket: b}
			old := openSingle(t, withoutDisk(way))
			time.Sleep(time.Minute)
			own := old.Status().Archive.Timeline
			way.cut.Store(true)
			runOnce(t, withoutDisk(b), "second")
			time.Sleep(5 * time.Minute)
			if writes {
				noErrors(t, errorOf(old.Set(t.Context(), "late", nil)))
			}
			way.cut.Store(false)
			time.Sleep(2 * time.Second)
			if _, err := old.Get(t.Context(), "second"); err == nil || errors.Is(err, replkv.ErrNotFound) {
				t.Errorf("2 s after the bucket is back, a read returns %v", err)
			}
			if err := awaitStop(t, old, 10*time.Second); errors.Is(err, replkv.ErrWrongCluster) != writes {
				t.Errorf("with writes: %v: the store has stopped with %v", writes, err)
			}
			if !writes {
				wantKeys(t, openSingle(t, withoutDisk(b)), "second")
				return
			}
			if _, err := replkv.Open(withoutDisk(b)); !errors.Is(err, archive.ErrFork) {
				t.Errorf("the next Open returns %v, want ErrFork", err)
			}
			cfg := withoutDisk(b)
			cfg.Archive.Timeline = own
			wantKeys(t, openSingle(t, cfg), "late")
		})
	}
}

// The restored store cannot store its owner record, so nothing tells the earlier directory of it.
func TestParentGoesOnAfterAnUnannouncedRestore(t *testing.T) {
	for _, killed := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b := &farBucket{delay: 30 * time.Millisecond}
			way := &link{Bucket: b}
			parent, child := withoutDisk(b), withoutDisk(way)
			runOnce(t, parent, "first")
			db := openSingle(t, child)
			way.cut.Store(true)
			if killed {
				kill(db)
			}
			runOnce(t, parent, "second")
			way.cut.Store(false)
			if !killed {
				awaitStop(t, db, 10*time.Second)
				db.Close()
			}
			wantKeys(t, openSingle(t, child), "first", "second")
		})
	}
}

func TestOldVolumesReturnAfterARestore(t *testing.T) {
	diskless(t, false, func(t *testing.T, c *Cluster, _ *membucket.Bucket) {
		var old []*disk.Mem
		for i := range 3 {
			c.Crash(i)
			old = append(old, c.in.At(i).FS)
			c.in.At(i).FS = disk.NewMem()
		}
		for i := range 3 {
			c.Restart(i)
		}
		c.within(0, replkv.Healthy, "")
		c.writes(0, "second")
		c.archived()
		for i := range 3 {
			c.Crash(i)
			c.in.At(i).FS = old[i]
		}
		right := c.config
		for i := range 3 {
			c.givesUpDirectory(i)
		}
		c.config = func(i int, cfg *replkv.Config) {
			right(i, cfg)
			cfg.Archive.Bucket = new(membucket.Bucket)
		}
		for i := range 3 {
			c.Restart(i)
		}
		c.says(0, "must not start empty")
		c.config = right
		for i := range 3 {
			c.Crash(i)
			c.Restart(i)
		}
		c.within(0, replkv.Healthy, "")
		c.finds(0, "first", "second")
		for i := range 3 {
			c.wait("the deletion of the old data", func() bool { return len(replacedCopies(t, c.in.At(i).FS)) == 0 })
		}
	})
}

// missing is an archive in a directory that is not mounted.
type missing struct{ archive.Bucket }

func (missing) List(context.Context, string, string) iter.Seq2[archive.Object, error] {
	return func(yield func(archive.Object, error) bool) { yield(archive.Object{}, fs.ErrNotExist) }
}

// mountPoint is an archive that looks empty while it is not mounted.
type mountPoint struct {
	archive.Bucket
	unmounted atomic.Bool
}

func (m *mountPoint) List(ctx context.Context, prefix, after string) iter.Seq2[archive.Object, error] {
	if m.unmounted.Load() {
		return func(func(archive.Object, error) bool) {}
	}
	return m.Bucket.List(ctx, prefix, after)
}

func TestArchiveVanishesWhileEmptyMembersWait(t *testing.T) {
	for name, restores := range map[string]bool{"with RestoreEmpty": true, "without": false} {
		t.Run(name, func(t *testing.T) {
			diskless(t, false, func(t *testing.T, c *Cluster, b *membucket.Bucket) {
				mount := &mountPoint{Bucket: b}
				right := c.config
				c.config = func(i int, cfg *replkv.Config) {
					right(i, cfg)
					cfg.Archive.Bucket = mount
					cfg.Archive.RestoreEmpty = restores
				}
				c.loseDisks(0, 1, 2)
				time.Sleep(catalog.QuietPeriod / 2)
				mount.unmounted.Store(true)
				time.Sleep(catalog.QuietPeriod)
				if _, err := c.DB(1).Get(t.Context(), "first"); errors.Is(err, replkv.ErrNotFound) {
					t.Fatal("the members have bootstrapped an empty cluster")
				}
				c.says(0, "now looks empty")
				mount.unmounted.Store(false)
				if !restores {
					c.says(0, "the archive has data")
					c.config = right
					c.loseDisks(0, 1, 2)
				}
				c.within(0, replkv.Healthy, "")
				c.finds(0, "first")
			})
		})
	}
}

func TestArchiveVanishesWhileOpenWaitsForTheLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := new(membucket.Bucket)
		runOnce(t, withoutDisk(b), "first")
		kill(openSingle(t, withoutDisk(b)))
		b.SetFaults(func(verb, name string) membucket.Fault {
			if verb == "list" && strings.HasPrefix(name, "timelines") {
				return membucket.Fail
			}
			return membucket.None
		})
		time.AfterFunc(catalog.QuietPeriod/4, func() { b.SetFaults(nil) }) // the first looks at the archive fail
		mount := &mountPoint{Bucket: b}
		time.AfterFunc(catalog.QuietPeriod/2, func() { mount.unmounted.Store(true) })
		db, err := replkv.Open(withoutDisk(mount))
		if err == nil {
			db.Close()
		}
		if err == nil || !strings.Contains(err.Error(), "now looks empty") {
			t.Fatalf("Open returns %v, want an error about the empty archive", err)
		}
		wantKeys(t, openSingle(t, withoutDisk(b)), "first")
	})
}

func TestMissingArchiveIsNoProof(t *testing.T) {
	diskless(t, false, func(t *testing.T, c *Cluster, b *membucket.Bucket) {
		right := c.config
		c.config = func(i int, cfg *replkv.Config) {
			right(i, cfg)
			cfg.Archive.Bucket = missing{b}
		}
		for i := range 3 {
			c.Crash(i)
		}
		for i := range 3 {
			c.Restart(i)
		}
		c.within(0, replkv.Unavailable, "create its directory")
		if _, err := c.DB(0).Get(t.Context(), "first"); err == nil {
			t.Error("the cluster serves without a proof")
		}
		c.config = right
		for i := range 3 {
			c.Crash(i)
			c.Restart(i)
		}
	})
}

func TestRestartsWhileTheBucketIsDown(t *testing.T) {
	diskless(t, false, func(t *testing.T, c *Cluster, b *membucket.Bucket) {
		b.SetFaults(always("", membucket.Fail))
		for i := range 3 { // each gets its proof from the leader
			c.Crash(i)
			c.Restart(i)
			time.Sleep(10 * time.Second)
			c.writes(i, "rolling")
		}
		for i := range 3 {
			c.Crash(i)
		}
		for i := range 3 {
			c.Restart(i)
		}
		time.Sleep(10 * time.Second)
		for i := range 3 {
			if h := c.within(i, replkv.Unavailable, "no restore has replaced"); h.Cause != replkv.CauseArchive || !strings.Contains(h.Advice, "archive") {
				t.Errorf("member %d is %+v, want the archive as the cause", i, h)
			}
			if _, err := c.DB(i).Get(t.Context(), "first"); err == nil {
				t.Errorf("member %d serves without a proof", i)
			}
		}
		b.SetFaults(nil)
		c.within(0, replkv.Healthy, "")
		c.finds(0, "first", "rolling")
	})
}
