package cluster_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
)

// overlap is an archive in which a marker hides a branch. An old process has uploaded the key "late"
// after two successors had started, and was killed before it had noticed them.
type overlap struct {
	*hourlyJob
	late     []string          // the names of the old process's last objects
	before   *membucket.Bucket // the archive without them
	after    *membucket.Bucket
	timeline string // of the old process
}

// newOverlap gives the successors the retention.
func newOverlap(t *testing.T, format replkv.Format, retention time.Duration) *overlap {
	o := &overlap{hourlyJob: &hourlyJob{bucket: farBucket{delay: 30 * time.Millisecond, unlocked: true}, retention: 48 * time.Hour, format: format}}
	for range catalog.BranchPointsBeforeBase - 1 { // so the first successor takes a base backup
		o.run(t)
	}
	old := openSingle(t, o.config(&o.bucket))
	o.retention = retention
	setFor(t, old, "old", time.Hour)
	time.Sleep(20 * time.Second)
	noErrors(t, o.succeed(t, &o.bucket), o.succeed(t, &o.bucket))
	o.before = o.bucket.Clone()
	if _, err := old.Set(t.Context(), "late", []byte("v")); err != nil {
		t.Fatal(err)
	}
	time.Sleep(2 * time.Second)
	o.after = o.bucket.Clone()
	o.timeline = old.Status().Archive.Timeline
	old.Close()
	if names := o.after.Names(".rivals"); len(names) > 0 {
		t.Fatalf("the archive has %q, so the kill is too late for this test", names)
	}
	if !slices.ContainsFunc(o.after.Names(catalog.ContinuedSuffix), func(name string) bool { return strings.Contains(name, o.timeline+"_") }) {
		t.Fatal("no marker hides the old process")
	}
	o.late = slices.DeleteFunc(o.after.Names(".chunk"), func(name string) bool { return o.before.Read(name) != nil })
	return o
}

// succeed runs one more process.
func (o *overlap) succeed(t *testing.T, b archive.Bucket) error {
	db, err := replkv.Open(o.config(b))
	if err != nil {
		return err
	}
	_, err = db.Add(t.Context(), "successors", 1)
	time.Sleep(2 * time.Second)
	return errors.Join(err, db.Close())
}

func TestUploadAfterTwoSuccessorsIsAFork(t *testing.T) {
	for _, tt := range []struct {
		format replkv.Format
		remove string // markers that earlier releases do not write
	}{{command.NewestFormat, ""}, {command.Format3, ""}, {command.Format3, ".end"}} {
		t.Run(fmt.Sprint(tt), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := newOverlap(t, tt.format, 48*time.Hour)
				if tt.remove != "" {
					for _, name := range o.after.Names(tt.remove) {
						o.before.Write(name, nil)
						o.after.Write(name, nil)
					}
				}
				noErrors(t, o.succeed(t, o.before))
				if err := o.succeed(t, o.after); !errors.Is(err, archive.ErrFork) || !strings.Contains(err.Error(), o.timeline) {
					t.Fatalf("the next start returns %v, want ErrFork with the timeline %s", err, o.timeline)
				}

				cfg := withoutDisk(nil)
				cfg.Archive = archive.Config{}
				if _, err := replkv.RestoreArchive(t.Context(), cfg, archive.Source{Bucket: o.after}); !errors.Is(err, archive.ErrFork) {
					t.Errorf("RestoreArchive returns %v, want ErrFork", err)
				}
				if _, err := replkv.RestoreArchive(t.Context(), cfg, archive.Source{Bucket: o.after, Timeline: o.timeline}); err != nil {
					t.Fatal(err)
				}
				if _, err := openSingle(t, cfg).Get(t.Context(), "late"); err != nil {
					t.Errorf("the restored branch lacks the late write: %v", err)
				}

				noErrors(t, replkv.RetireTimelines(t.Context(), o.after, o.timeline))
				item, err := openSingle(t, o.config(o.after)).Get(t.Context(), "successors")
				if err != nil || string(item.Value) != "2" {
					t.Errorf("after the branch has been retired, the successors' key is %q, %v; want 2", item.Value, err)
				}
			})
		})
	}
}

// A store that was running at the late upload must not call itself healthy, because a restore would
// fail. That stays so once pruning has deleted the timelines between it and the branch.
func TestRunningStoreReportsAHiddenBranch(t *testing.T) {
	sweep.Heavy(t)
	for _, restoresEmpty := range []bool{true, false} {
		t.Run(fmt.Sprint("RestoreEmpty ", restoresEmpty), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := newOverlap(t, command.NewestFormat, 20*time.Minute)
				cfg := o.config(o.before)
				cfg.ElectionTimeout = 10 * time.Second
				cfg.Archive.RestoreEmpty = restoresEmpty
				if !restoresEmpty {
					_, err := replkv.RestoreArchive(t.Context(), cfg, archive.Source{Bucket: o.before})
					noErrors(t, err)
				}
				db := openSingle(t, cfg)
				setFor(t, db, "running", time.Hour)
				for _, name := range o.late {
					o.before.Write(name, o.after.Read(name))
				}
				for _, minutes := range []int{11, 90} {
					for range minutes {
						setFor(t, db, "running", time.Hour)
						time.Sleep(time.Minute)
					}
					if h := db.Status().Health; h.State != replkv.Degraded || !strings.Contains(h.Advice, "archive retire ARCHIVE "+o.timeline) {
						t.Fatalf("after %d minutes, the health is %+v, want the advice to retire %s", minutes, h, o.timeline)
					}
					if _, err := replkv.RestoreArchive(t.Context(), cluster.InMemory(), archive.Source{Bucket: o.before}); !errors.Is(err, archive.ErrFork) {
						t.Fatalf("after %d minutes, a restore returns %v, want ErrFork", minutes, err)
					}
				}
				timelines, err := replkv.ListArchive(t.Context(), o.before)
				if want := int(o.runs) + 2; err != nil || len(timelines) != want { // the earlier runs, the branch and this store
					t.Errorf("%d timelines are left (%v), want pruning to have deleted both successors, and to leave %d", len(timelines), err, want)
				}
				noErrors(t, replkv.RetireTimelines(t.Context(), o.before, o.timeline))
				time.Sleep(time.Minute)
				if h := db.Status().Health; h.State != replkv.Healthy {
					t.Errorf("after the branch has been retired, the health is %+v", h)
				}
			})
		})
	}
}

// Runs that are told which timeline to follow start although there is a branch. Their pruning must keep it.
func TestHiddenBranchStaysRestorable(t *testing.T) {
	const laterRuns = 20
	synctest.Test(t, func(t *testing.T) {
		o := newOverlap(t, command.NewestFormat, 48*time.Hour)
		timelines, err := replkv.ListArchive(t.Context(), o.after)
		noErrors(t, err)
		i := slices.IndexFunc(timelines, func(l archive.Timeline) bool { return !l.Continued && l.Name != o.timeline })
		o.follows = timelines[i].Name
		for range laterRuns {
			time.Sleep(o.retention)
			noErrors(t, o.succeed(t, o.after))
		}
		timelines, err = replkv.ListArchive(t.Context(), o.after)
		isBranch := func(l archive.Timeline) bool { return l.Name == o.timeline && !l.Continued && !l.Retired }
		if err != nil || !slices.ContainsFunc(timelines, isBranch) {
			t.Errorf("ListArchive has returned %+v, %v; want %s as a branch", timelines, err, o.timeline)
		}
		if len(timelines) >= laterRuns {
			t.Errorf("%d timelines are left, want pruning to have deleted some", len(timelines))
		}
		cfg := withoutDisk(nil)
		cfg.Archive = archive.Config{}
		if _, err := replkv.RestoreArchive(t.Context(), cfg, archive.Source{Bucket: o.after}); !errors.Is(err, archive.ErrFork) {
			t.Fatalf("a restore that names no timeline returns %v, want ErrFork", err)
		}
		if _, err := replkv.RestoreArchive(t.Context(), cfg, archive.Source{Bucket: o.after, Timeline: o.timeline}); err != nil {
			t.Fatal(err)
		}
		if _, err := openSingle(t, cfg).Get(t.Context(), "late"); err != nil {
			t.Errorf("the restored branch lacks the late write: %v", err)
		}
	})
}

// The search for hidden branches needs no request for each earlier run, and pruning deletes its markers.
func TestStartDoesNotSlowDownWithRuns(t *testing.T) {
	sweep.Heavy(t)
	for _, format := range []replkv.Format{command.Format3, command.NewestFormat} {
		t.Run(fmt.Sprint("format ", format), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				j := &hourlyJob{bucket: farBucket{delay: 30 * time.Millisecond}, retention: 100 * time.Hour, format: format}
				var requests []int64
				for range 130 {
					opening, _ := j.run(t)
					requests = append(requests, opening)
				}
				const background = 4 // the first uploads may begin before Open has returned
				if early, late := slices.Max(requests[5:15]), slices.Max(requests[15:]); late > early+background {
					t.Errorf("Open has taken up to %d requests at first, and up to %d later: %v", early, late, requests)
				}
				if ends, links := j.bucket.Names(".end"), j.bucket.Names(catalog.ContinuedSuffix); len(ends) > len(links) || len(links) > 110 {
					t.Errorf("%d markers of an end and %d of a link are left", len(ends), len(links))
				}
			})
		})
	}
}
