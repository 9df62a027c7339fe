package cluster_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/membucket"
)

// kill ends a single store without a last upload, and leaves its markers in the archive.
func kill(db *replkv.DB) {
	hook.Inspect(db).Abandon()
	db.Close()
}

// openWithin fails the test unless Open takes between least and most.
func openWithin(t *testing.T, cfg replkv.Config, least, most time.Duration) *replkv.DB {
	t.Helper()
	began := time.Now()
	db := openSingle(t, cfg)
	if took := time.Since(began); took < least || took > most {
		t.Errorf("Open has taken %v, want %v to %v", took, least, most)
	}
	return db
}

func TestSecondProcessWaitsForTheFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &farBucket{delay: 30 * time.Millisecond}
		old := openSingle(t, withoutDisk(b))
		began := time.Now()
		if _, err := replkv.Open(withoutDisk(b)); !errors.Is(err, replkv.ErrDirLocked) || time.Since(began).Truncate(5*time.Second) != 70*time.Second {
			t.Fatalf("the second Open returns %v after %v, want ErrDirLocked after 70 s", err, time.Since(began))
		}
		var stopping sync.WaitGroup
		stopping.Go(func() {
			time.Sleep(40 * time.Second)
			if err := errors.Join(errorOf(old.Set(t.Context(), "late", nil)), old.Shutdown(t.Context())); err != nil {
				t.Error(err)
			}
		})
		next := openWithin(t, withoutDisk(b), 40*time.Second, 43*time.Second)
		stopping.Wait()
		if !exists(t, next, "late") {
			t.Error("the next process lacks the last write of the first one")
		}
	})
}

func TestLockOfAProcessThatHasEnded(t *testing.T) {
	for name, c := range map[string]struct {
		end           func(*replkv.DB)
		sameDirectory bool
		keepsMarkers  bool
		pause         time.Duration
		wait          time.Duration
	}{
		"Close":                          {end: func(db *replkv.DB) { db.Close() }},
		"a kill":                         {end: kill, wait: 30 * time.Second},
		"a kill, and the same directory": {end: kill, sameDirectory: true},
		"a kill a minute ago":            {end: kill, pause: time.Minute},
		"no deletions, a minute ago":     {end: func(db *replkv.DB) { db.Close() }, keepsMarkers: true, pause: time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := &farBucket{delay: 30 * time.Millisecond}
				if c.keepsMarkers {
					b.SetFaults(always("delete", membucket.Fail))
				}
				cfg := withoutDisk(b)
				db := openSingle(t, cfg)
				setFor(t, db, "k", time.Hour)
				time.Sleep(10 * time.Second)
				c.end(db)
				time.Sleep(c.pause)
				if !c.sameDirectory {
					cfg = withoutDisk(b)
				}
				if !exists(t, openWithin(t, cfg, c.wait, c.wait+2*time.Second), "k") {
					t.Error("the next process lacks the write")
				}
			})
		})
	}
}

// Each process adds 1, and none may overlook the write of another. One has an earlier directory.
func TestProcessesThatStartTogetherTakeTurns(t *testing.T) {
	for apart := time.Duration(0); apart < 400*time.Millisecond; apart = 2*apart + 20*time.Millisecond {
		t.Run(apart.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := &farBucket{delay: 30 * time.Millisecond}
				kept := withoutDisk(b)
				noErrors(t, openSingle(t, kept).Close())
				var running sync.WaitGroup
				for _, cfg := range []replkv.Config{withoutDisk(b), kept, withoutDisk(b)} {
					running.Go(func() {
						db, err := replkv.Open(cfg)
						if err == nil {
							err = errors.Join(errorOf(db.Add(t.Context(), "runs", 1)), db.Shutdown(t.Context()))
						}
						if err != nil {
							t.Error(err)
						}
					})
					time.Sleep(apart)
				}
				running.Wait()
				if item, err := openSingle(t, withoutDisk(b)).Get(t.Context(), "runs"); err != nil || string(item.Value) != "3" {
					t.Errorf("the counter is %q, %v; want 3", item.Value, err)
				}
			})
		})
	}
}

// slowDownloads makes a restore outlast the quiet period.
type slowDownloads struct{ archive.Bucket }

func (b slowDownloads) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	time.Sleep(14 * time.Second)
	return b.Bucket.Get(ctx, name)
}

func TestLockDuringALongRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := new(farBucket)
		for range 3 {
			runOnce(t, withoutDisk(b), "first")
		}
		var rival sync.WaitGroup
		defer rival.Wait()
		rival.Go(func() {
			time.Sleep(time.Second)
			if _, err := replkv.Open(withoutDisk(b)); !errors.Is(err, replkv.ErrDirLocked) {
				t.Errorf("the second Open returns %v, want ErrDirLocked", err)
			}
		})
		openWithin(t, withoutDisk(slowDownloads{b}), 35*time.Second, 5*time.Minute)
	})
}

func TestStartWithDataNeedsTheBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := new(farBucket)
		cfg := withoutDisk(b)
		db := openSingle(t, cfg)
		setFor(t, db, "k", time.Hour)
		noErrors(t, db.Close())
		b.SetFaults(always("", membucket.Fail))
		if _, err := replkv.Open(cfg); !errors.Is(err, membucket.ErrFault) || !strings.Contains(err.Error(), "without RestoreEmpty") {
			t.Fatalf("Open returns %v, want the bucket's error and the way out", err)
		}
		cfg.Archive.RestoreEmpty = false
		if !exists(t, openSingle(t, cfg), "k") {
			t.Error("the directory has lost its write")
		}
	})
}

func TestStartWithDataOutlastsOneFailedRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := new(farBucket)
		cfg := withoutDisk(b)
		noErrors(t, openSingle(t, cfg).Close())
		for failing := range 7 {
			requests := 0
			b.SetFaults(func(string, string) membucket.Fault {
				if requests++; requests == failing+1 {
					return membucket.Fail
				}
				return membucket.None
			})
			noErrors(t, openWithin(t, cfg, 0, 2*time.Second).Close())
		}
	})
}

func TestNoEmptyStoreBesideAnArchiveWithData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := new(farBucket)
		backedUp := func() replkv.Config {
			cfg := withoutDisk(b)
			cfg.Archive.RestoreEmpty = false
			return cfg
		}
		noErrors(t, openSingle(t, backedUp()).Close())
		cfg := backedUp()
		for range 2 { // the first attempt must not have made the directory a store
			if _, err := replkv.Open(cfg); !errors.Is(err, replkv.ErrWrongCluster) || !strings.Contains(err.Error(), "replkv restore") {
				t.Fatalf("Open returns %v, want ErrWrongCluster with the advice to restore", err)
			}
		}
		b.SetFaults(always("", membucket.Fail))
		if _, err := replkv.Open(cfg); !errors.Is(err, membucket.ErrFault) {
			t.Fatalf("while the bucket is down, Open returns %v", err)
		}
		b.SetFaults(nil)
		noErrors(t, errorOf(replkv.RestoreArchive(t.Context(), cfg, archive.Source{Bucket: b})))
		openSingle(t, cfg)
	})
}

// With a slow bucket, pruning takes the rest of the time that Close has for the archive.
func TestCloseReleasesTheLockOfASlowBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &farBucket{delay: 350 * time.Millisecond}
		for range 10 {
			db := openWithin(t, withoutDisk(b), 0, 10*time.Second)
			noErrors(t, errorOf(db.Add(t.Context(), "runs", 1)), db.Close())
		}
	})
}
