package cluster_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
	"github.com/replkv/replkv/store/disk"
)

// hourlyJob is a single store without a disk that writes one key in each run, and stops at once.
type hourlyJob struct {
	bucket    farBucket
	retention time.Duration
	format    replkv.Format // 0 for the newest
	follows   string        // Archive.Timeline
	runs      int64
	// tooSlow allows Close to run out of time before a listing shows the write. The next run checks it.
	tooSlow bool
}

func (j *hourlyJob) config(b archive.Bucket) replkv.Config {
	cfg := withoutDisk(b)
	cfg.Archive.Retention = j.retention
	cfg.Archive.Timeline = j.follows
	return hook.WithEdges(cfg, hook.Edges{FS: disk.NewMem(), NewestFormat: j.format})
}

// run fails the test if a write of an earlier run is lost. It returns the numbers of requests
// during Open, and from then until Close has returned.
func (j *hourlyJob) run(t *testing.T) (opening, closing int64) {
	t.Helper()
	cfg := j.config(&j.bucket)
	j.bucket.requests.Store(0)
	j.runs++
	db, err := replkv.Open(cfg)
	if err != nil {
		t.Fatalf("Open of run %d: %v", j.runs, err)
	}
	opening = j.bucket.requests.Swap(0)
	count, err := db.Add(t.Context(), "runs", 1)
	closed := db.Close()
	if !j.tooSlow || !strings.Contains(fmt.Sprint(closed), "keep the directory") {
		err = errors.Join(err, closed)
	}
	if err != nil || count != j.runs {
		t.Fatalf("run %d has counted %d runs, and got %v", j.runs, count, err)
	}
	time.Sleep(time.Hour)
	return opening, j.bucket.requests.Load()
}

func TestHourlyJobThatCannotDelete(t *testing.T) {
	sweep.Heavy(t)
	for delay, runs := range map[time.Duration]int64{100 * time.Millisecond: 600, 400 * time.Millisecond: 120} {
		t.Run(delay.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				j := &hourlyJob{bucket: farBucket{delay: delay}}
				j.bucket.SetFaults(always("delete", membucket.Fail))
				for j.runs <= runs {
					opening, closing := j.run(t)
					if opening > 40 || closing > 200 {
						t.Fatalf("run %d: %d requests in Open and %d in Close, want at most 40 and 200", j.runs, opening, closing)
					}
					if j.runs == 10 || j.runs == 100 || j.runs == runs {
						t.Logf("run %d: %d requests in Open, %d in Close", j.runs, opening, closing)
					}
				}
			})
		})
	}
}

func TestHourlyJobPrunes(t *testing.T) {
	sweep.Heavy(t)
	for _, delay := range []time.Duration{80 * time.Millisecond, 200 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			j := &hourlyJob{bucket: farBucket{delay: delay}, retention: 12 * time.Hour}
			for range 60 {
				j.run(t)
			}
			if n := len(j.bucket.Names(".json")); n < 12 || n > 24 {
				t.Errorf("at %v a request, %d runs are left, want 12 to 24", delay, n)
			}
		})
	}
}

func TestHourlyJobPrunesBehindTimelinesThatStay(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		const kept = 18 // more than pruning examines at first
		j := &hourlyJob{bucket: farBucket{delay: 20 * time.Millisecond}, retention: -1}
		for range kept {
			j.run(t)
		}
		j.retention = 2 * time.Hour
		for range 16 {
			j.run(t)
		}
		if n := len(j.bucket.Names(".json")) - kept; n < 2 || n > 10 {
			t.Errorf("%d of the 16 runs with a retention are left, want 2 to 10", n)
		}
	})
}

func TestHourlyJobCatchesUpOnMarkers(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		j := new(hourlyJob)
		j.bucket.SetFaults(func(_, name string) membucket.Fault {
			if strings.HasSuffix(name, ".continued") {
				return membucket.Fail
			}
			return membucket.None
		})
		j.bucket.delay = 700 * time.Millisecond // Close has no time to read owner records
		j.tooSlow = true
		for range 40 {
			j.run(t)
		}
		j.bucket.SetFaults(nil)
		before, _ := j.run(t)
		if after, _ := j.run(t); after > 30 {
			t.Errorf("Open has made %d requests, and then %d, want at most 30", before, after)
		}
	})
}

func TestOverlappingRollout(t *testing.T) {
	for name, c := range map[string]struct {
		lateWrite, byHand, closes, forks, stopFails bool
		failing                                     string // the suffix of the objects whose requests fail
		failsFor                                    time.Duration
	}{
		"no write":           {},
		"a late write":       {lateWrite: true, forks: true},
		"a late marker":      {lateWrite: true, failing: ".rivals", failsFor: 3 * time.Second, forks: true},
		"no marker":          {lateWrite: true, failing: ".rivals", failsFor: time.Hour, stopFails: true},
		"no owner record":    {lateWrite: true, failing: ".json", failsFor: time.Hour, stopFails: true},
		"no marker in Close": {lateWrite: true, closes: true, failing: ".rivals", failsFor: time.Hour, stopFails: true},
		"a restore by hand":  {byHand: true, forks: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				j := &hourlyJob{bucket: farBucket{delay: 30 * time.Millisecond, unlocked: true}}
				b := &j.bucket
				for range 2 { // so the new process takes a base backup
					j.run(t)
				}
				old := openSingle(t, withoutDisk(b))
				setFor(t, old, "old", time.Hour)
				time.Sleep(20 * time.Second)
				cfg := withoutDisk(b)
				if c.byHand {
					if _, err := replkv.RestoreArchive(t.Context(), cfg, archive.Source{Bucket: b}); err != nil {
						t.Fatal(err)
					}
				}
				next := openSingle(t, cfg)
				time.Sleep(5 * time.Second)
				if c.lateWrite {
					setFor(t, old, "late", time.Hour)
				}
				began := time.Now()
				b.SetFaults(func(_, name string) membucket.Fault {
					if time.Since(began) < c.failsFor && strings.HasSuffix(name, c.failing) {
						return membucket.Fail
					}
					return membucket.None
				})
				if c.closes {
					old.Close()
				}
				stopped := old.Shutdown(t.Context())
				if c.stopFails {
					if stopped == nil {
						t.Error("Shutdown has returned nil, although it has not recorded its rival")
					}
					return
				}
				setFor(t, next, "new", time.Hour)
				if err := errors.Join(stopped, next.Shutdown(t.Context())); err != nil {
					t.Fatal(err)
				}
				third, err := replkv.Open(withoutDisk(b))
				if err == nil {
					defer third.Close()
				}
				if c.forks && !errors.Is(err, archive.ErrFork) {
					t.Errorf("the next Open has returned %v, want ErrFork", err)
				}
				if !c.forks && (err != nil || !exists(t, third, "old") || !exists(t, third, "new")) {
					t.Errorf("the next Open has returned %v, want a store with the writes of both processes", err)
				}
			})
		})
	}
}

// The old process uploads a write, and is killed before it has noticed the new one. In one of these
// cases, the new process takes a base backup, after which a restore does not need its parent.
func TestKillDuringAnOverlap(t *testing.T) {
	for earlier := range catalog.BranchPointsBeforeBase {
		t.Run(fmt.Sprint(earlier, " earlier runs"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				j := &hourlyJob{bucket: farBucket{delay: 30 * time.Millisecond, unlocked: true}}
				b := &j.bucket
				for range earlier {
					j.run(t)
				}
				old := openSingle(t, withoutDisk(b))
				setFor(t, old, "old", time.Hour)
				time.Sleep(20 * time.Second)
				next := openSingle(t, withoutDisk(b))
				setFor(t, next, "new", time.Hour)
				time.Sleep(3 * time.Second)
				setFor(t, old, "late", time.Hour)
				time.Sleep(2 * time.Second)
				afterKill := b.Clone()
				if names := afterKill.Names(".rivals"); len(names) > 0 {
					t.Fatalf("the archive has %q, so the kill is too late for this test", names)
				}
				third, err := replkv.Open(withoutDisk(afterKill))
				if err == nil {
					third.Close()
				}
				if !errors.Is(err, archive.ErrFork) {
					t.Errorf("the next Open has returned %v, want ErrFork", err)
				}
			})
		})
	}
}

func TestExitRightAfterTheFirstOpen(t *testing.T) {
	for _, maxLoss := range []time.Duration{0, time.Hour} {
		t.Run(fmt.Sprint("MaxLoss ", maxLoss), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := &farBucket{delay: 100 * time.Millisecond}
				cfg := withoutDisk(b)
				cfg.Archive.MaxLoss = maxLoss
				db := openSingle(t, cfg)
				b.SetFaults(always("", membucket.Fail))
				db.Close()
				if len(b.Names(".sha256")) == 0 {
					t.Errorf("the archive has %q, want a base backup", b.Names(""))
				}
				b.SetFaults(nil)
				openSingle(t, withoutDisk(b))
			})
		})
	}
}

func TestOnlyTheFirstOpenWaitsForItsUpload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := new(membucket.Bucket)
		check := func(what string, cfg replkv.Config, want time.Duration) {
			b.SetFaults(func(verb, name string) membucket.Fault {
				if verb == "put" && !strings.HasPrefix(name, "alive/") { // the lock needs those
					return membucket.Fail
				}
				return membucket.None
			})
			began := time.Now()
			db := openSingle(t, cfg)
			if took := time.Since(began).Round(100 * time.Millisecond); took != want {
				t.Errorf("%s has taken %v, want %v", what, took, want)
			}
			b.SetFaults(nil)
			db.Close()
		}
		first := withoutDisk(b)
		check("the first Open", first, 5*time.Second)
		check("an Open with the same disk", first, 0)
		check("an Open that restores", withoutDisk(b), 0)
		b = new(membucket.Bucket)
		plain := cluster.InMemory()
		plain.Archive.Bucket = b
		check("a first Open without RestoreEmpty", plain, 0)
	})
}
