package cluster_test

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// oneFault counts the steps of a restore, which are disk operations or requests, and fails one.
type oneFault struct {
	at    int64 // the number of the step that fails, or 0 for none
	steps atomic.Int64
	hit   atomic.Pointer[string]
}

func (f *oneFault) fails(step string) bool {
	if f.steps.Add(1) != f.at {
		return false
	}
	f.hit.Store(&step)
	return true
}

func (f *oneFault) onDisk(o faultfs.Op) error {
	if f.fails(fmt.Sprintf("%+v", o)) {
		return syscall.EIO
	}
	return nil
}

func (f *oneFault) inBucket(fault membucket.Fault) func(verb, name string) membucket.Fault {
	return func(verb, name string) membucket.Fault {
		if f.fails(verb + " " + name) {
			return fault
		}
		return membucket.None
	}
}

// eachStep runs scenario once to count its steps, and then once for each step that is to fail.
// The sample has every nth step, and the first ones, which decide whether to restore at all.
func eachStep(t *testing.T, n int, scenario func(*testing.T, *oneFault)) {
	count := new(oneFault)
	if !t.Run("no fault", func(t *testing.T) { scenario(t, count) }) {
		return
	}
	steps := count.steps.Load()
	t.Logf("the restore has %d steps", steps)
	for i := range steps {
		if i >= 6 && !sweep.Tries(int(i), n) {
			continue
		}
		t.Run(fmt.Sprint(i+1), func(t *testing.T) {
			f := &oneFault{at: i + 1}
			defer func() {
				if step := f.hit.Load(); step != nil && t.Failed() {
					t.Logf("the failed step: %s", *step)
				}
			}()
			scenario(t, f)
		})
	}
}

func restoringOn(fs disk.FS, b archive.Bucket) replkv.Config {
	return hook.WithEdges(withoutDisk(b), hook.Edges{FS: fs, SegmentBytes: cluster.SegmentBytes})
}

// countRun checks that db has counted the given number of runs. It counts another, and shuts db down.
func countRun(t *testing.T, db *replkv.DB, runs int64) {
	t.Helper()
	count, err := db.Add(t.Context(), "runs", 1)
	if err = errors.Join(err, db.Shutdown(t.Context())); err != nil || count != runs+1 {
		t.Fatalf("run %d has counted %d runs, and got %v", runs+1, count, err)
	}
}

// archiveOfTwoRuns returns an archive in which one timeline continues another.
func archiveOfTwoRuns(t *testing.T) *membucket.Bucket {
	b := new(membucket.Bucket)
	for runs := range int64(2) {
		countRun(t, openSingle(t, restoringOn(disk.NewMem(), b)), runs)
	}
	return b
}

// restoreSingle opens a single store on an empty disk, whose operations pass through fault. It
// calls heal once Open has returned.
func restoreSingle(t *testing.T, b archive.Bucket, fault faultfs.Fault, heal func()) {
	mem := disk.NewMem()
	fs := faultfs.New(mem)
	fs.SetFault(fault)
	db, err := replkv.Open(restoringOn(fs, b))
	heal()
	fs.SetFault(nil)
	if errors.Is(err, replkv.ErrCorrupt) || errors.Is(err, replkv.ErrInvalidConfig) || errors.Is(err, archive.ErrNoPoint) {
		t.Errorf("Open gives a false reason: %v", err)
	}
	if err == nil { // the error may have hit background work, which stops the store
		if _, err = db.Set(t.Context(), "probe", nil); err != nil {
			db.Close()
		}
	}
	if err != nil {
		db, err = replkv.Open(restoringOn(mem, b))
	}
	if errors.Is(err, replkv.ErrDirLocked) { // a failed Pebble keeps its lock until the process ends
		db, err = replkv.Open(restoringOn(disk.Crash(mem, 0), b))
	}
	if err != nil {
		t.Fatal(err)
	}
	countRun(t, db, 2)
	countRun(t, openSingle(t, restoringOn(disk.NewMem(), b)), 3)
}

// This test uses real time, because a failed Pebble never ends its goroutines.
func TestDiskErrorPointsOfRestoringOpen(t *testing.T) {
	sweep.Heavy(t)
	archived := archiveOfTwoRuns(t)
	eachStep(t, 7, func(t *testing.T, f *oneFault) {
		restoreSingle(t, archived.Clone(), f.onDisk, func() {})
	})
}

var failedRequests = map[string]membucket.Fault{"no effect": membucket.Fail, "no answer": membucket.LoseAnswer}

func TestBucketErrorPointsOfRestoringOpen(t *testing.T) {
	sweep.Heavy(t)
	for name, fault := range failedRequests {
		t.Run(name, func(t *testing.T) {
			eachStep(t, 1, func(t *testing.T, f *oneFault) {
				synctest.Test(t, func(t *testing.T) {
					b := archiveOfTwoRuns(t)
					b.SetFaults(f.inBucket(fault))
					restoreSingle(t, b, nil, func() {
						synctest.Wait() // include the uploader's first requests
						b.SetFaults(nil)
					})
				})
			})
		})
	}
}

// comeBack starts three replicas, and waits until they are healthy. Like an
// orchestrator, it restarts those that fail.
func (c *Cluster) comeBack() {
	c.t.Helper()
	for range 300 {
		healthy := 0
		for i := range 3 {
			switch {
			case c.in.At(i).Down:
				c.in.Open(i) // after an error, the next round tries again
			case c.DB(i).Err() != nil:
				c.in.Stop(i)                                 // it returns the same error
				c.in.At(i).FS = disk.Crash(c.in.At(i).FS, 0) // the end of the process releases its locks
			case cluster.CheckHealthy(c.DB(i)) == nil:
				healthy++
			}
		}
		if healthy == 3 {
			return
		}
		time.Sleep(time.Second)
	}
	c.t.Fatalf("the cluster has not come back: member 0 is %v", c.DB(0).Status().Health)
}

// restoreCluster lets member 0 restore a cluster, while its disk and the bucket have these faults.
func restoreCluster(t *testing.T, onDisk faultfs.Fault, inBucket func(verb, name string) membucket.Fault) {
	synctest.Test(t, func(t *testing.T) {
		b := archiveOfTwoRuns(t)
		b.SetFaults(inBucket)
		c := assemble(t, 3, slow, WithConfig(func(_ int, cfg *replkv.Config) {
			cfg.Archive = archive.Config{Bucket: b, RestoreEmpty: true}
		}))
		var initialMember *faultfs.FS
		c.wrap = func(i int, fs disk.FS) disk.FS {
			if i != 0 {
				return fs
			}
			initialMember = faultfs.New(fs)
			initialMember.SetFault(onDisk)
			return initialMember
		}
		c.comeBack()
		initialMember.SetFault(nil)
		b.SetFaults(nil)
		c.wrap = nil
		if count, err := c.DB(1).Add(t.Context(), "runs", 1); err != nil || count != 3 {
			t.Fatalf("run 3 has counted %d runs, and got %v", count, err)
		}
		c.archived()
		countRun(t, openSingle(t, restoringOn(disk.NewMem(), b.Clone())), 3)
	})
}

func TestDiskErrorPointsOfRestoringInitialMember(t *testing.T) {
	sweep.Heavy(t)
	eachStep(t, 41, func(t *testing.T, f *oneFault) {
		restoreCluster(t, func(o faultfs.Op) error {
			if o.Is(faultfs.Any, "/db-") { // a failed Pebble would outlive the virtual clock
				return nil
			}
			return f.onDisk(o)
		}, nil)
	})
}

// TestEngineOfRestoringInitialMemberFails checks that the initial member stops. Its failed engine
// keeps a lock, so no further attempt in that process could succeed.
func TestEngineOfRestoringInitialMemberFails(t *testing.T) {
	sweep.Heavy(t)
	defer func() { // a failed Pebble never ends its goroutines
		if p := recover(); p != nil && !strings.Contains(fmt.Sprint(p), "main bubble goroutine has exited") {
			panic(p)
		}
	}()
	var failed atomic.Bool
	restoreCluster(t, func(o faultfs.Op) error {
		if o.Is(faultfs.Syncs, "/fresh/db-") && strings.HasSuffix(o.Path, ".sst") && !failed.Swap(true) {
			return syscall.EIO
		}
		return nil
	}, nil)
	if !failed.Load() {
		t.Error("no operation has failed")
	}
}

func TestBucketErrorPointsOfRestoringInitialMember(t *testing.T) {
	sweep.Heavy(t)
	for name, fault := range failedRequests {
		t.Run(name, func(t *testing.T) {
			eachStep(t, 47, func(t *testing.T, f *oneFault) { restoreCluster(t, nil, f.inBucket(fault)) })
		})
	}
}

// TestCloseWhileRestoredStateIsInstalled checks that a closing initial member does not delete the
// restored state while raft is still flushing it. The engine would fail, and its goroutines would
// remain.
func TestCloseWhileRestoredStateIsInstalled(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		b := archiveOfTwoRuns(t)
		c := assemble(t, 3, slow, WithConfig(func(_ int, cfg *replkv.Config) {
			cfg.InitialCluster = nil
			cfg.Peers = "m0=m0:1,m1=m1:1,m2=m2:1"
			cfg.Voters = 3
			cfg.Archive = archive.Config{Bucket: b, RestoreEmpty: true}
		}))
		var installs atomic.Bool
		flushes := make(chan struct{})
		c.wrap = func(_ int, mem disk.FS) disk.FS {
			fs := faultfs.New(mem)
			fs.SetFault(func(o faultfs.Op) error {
				if o.Is(faultfs.Rename, "/origin") {
					installs.Store(true)
				}
				if o.Is(faultfs.Create, "/fresh/db-") && strings.HasSuffix(o.Path, ".sst") && installs.Swap(false) {
					close(flushes)
					time.Sleep(time.Second)
				}
				return nil
			})
			return fs
		}
		for i := range 3 {
			c.Restart(i)
		}
		<-flushes
		if err := c.DB(0).Close(); err != nil {
			t.Error(err)
		}
		c.wrap = nil
		c.comeBack()
		if count, err := c.DB(1).Add(t.Context(), "runs", 1); err != nil || count != 3 {
			t.Errorf("run 3 has counted %d runs, and got %v", count, err)
		}
	})
}
