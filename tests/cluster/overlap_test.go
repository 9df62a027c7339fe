package cluster_test

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/upkeep/catalog"
)

// The old process uploads a write after two successors have started, and is killed before it has
// noticed them. A marker can hide that write from later runs, whose pruning must still keep it.
func TestUploadAfterTwoSuccessorsStaysRestorable(t *testing.T) {
	const retention = 48 * time.Hour
	const laterRuns = 20
	synctest.Test(t, func(t *testing.T) {
		config := func(b archive.Bucket) replkv.Config {
			cfg := withoutDisk(b)
			cfg.Archive.Retention = retention
			return cfg
		}
		run := func(b archive.Bucket) error {
			db, err := replkv.Open(config(b))
			if err != nil {
				return err
			}
			_, err = db.Add(t.Context(), "successors", 1)
			time.Sleep(2 * time.Second)
			return errors.Join(err, db.Close())
		}
		j := &hourlyJob{bucket: farBucket{delay: 30 * time.Millisecond}, retention: retention}
		for range catalog.BranchPointsBeforeBase - 1 { // so the first successor takes a base backup
			j.run(t)
		}
		old := openSingle(t, config(&j.bucket))
		setFor(t, old, "old", time.Hour)
		time.Sleep(20 * time.Second)
		if err := errors.Join(run(&j.bucket), run(&j.bucket)); err != nil {
			t.Fatal(err)
		}
		if _, err := old.Set(t.Context(), "late", []byte("v")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		afterKill := j.bucket.Clone()
		if names := afterKill.Names(".rivals"); len(names) > 0 {
			t.Fatalf("the archive has %q, so the kill is too late for this test", names)
		}
		name := old.Status().Archive.Timeline
		old.Close()

		for range laterRuns {
			time.Sleep(retention)
			if err := run(afterKill); err != nil {
				t.Fatal(err)
			}
		}
		timelines, err := replkv.ListArchive(t.Context(), afterKill)
		isBranch := func(l archive.Timeline) bool { return l.Name == name && !l.Continued && !l.Retired }
		if err != nil || !slices.ContainsFunc(timelines, isBranch) {
			t.Errorf("ListArchive has returned %+v, %v; want %s as a branch", timelines, err, name)
		}
		if len(timelines) >= laterRuns {
			t.Errorf("%d timelines are left, want pruning to have deleted some", len(timelines))
		}
		cfg := withoutDisk(nil)
		cfg.Archive = archive.Config{}
		if _, err := replkv.RestoreArchive(t.Context(), cfg, archive.Source{Bucket: afterKill, Timeline: name}); err != nil {
			t.Fatal(err)
		}
		if _, err := openSingle(t, cfg).Get(t.Context(), "late"); err != nil {
			t.Errorf("the restored branch lacks the late write: %v", err)
		}
	})
}
