package archiver

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
)

// TestRetirement retires x, and takes that back.
func TestRetirement(t *testing.T) {
	for _, c := range []struct{ name, archive, earlier, undecided, branches string }{
		{"a bad branch", "a: 1 2-3, b<<a@3: 4-5, x<<b@5: 6-9, good<x@7: 8-8", "b a", "", "good"},
		{"production with two drills", "old: 1, p<<old@1: 2-5, x<p@5: 6-7, y<p@3: 4-4", "", "p old", "p y"},
		{"both drills at its end", "p: 1 2-5, x<p@5: 6-7, y<p@5: 6-6", "", "", "y"},
		{"a drill that has restored itself", "p: 1 2-5, d<p@5: 6-7, x<<d@7: 8-9, y: 1", "d", "p", "p y"},
		{"the only branch", "a: 1 2-3, x<<a@3: 4-5", "", "", "a"},
		{"a parent that another continues", "a: 1 2-3, x<<a@3: 4-5, y<<a@3: 4-4", "", "", "y"},
		{"a link in the middle", "a: 1 2-3, x<<a@3: 4-5, y<<x@5: 6-7", "", "", "y"},
		{"a parent that runs", "a: 1 2-3, x<<a@3: 4-5, a_x.rivals", "", "", "a"},
	} {
		b := &membucket.Bucket{}
		draw(t, b, noon, c.archive)
		r, err := Retire(t.Context(), b, []string{"x"})
		got := fmt.Sprint(r.Earlier, r.Undecided, branchNames(catalogOf(t, b)))
		if want := fmt.Sprintf("[%s] [%s] [%s]", c.earlier, c.undecided, c.branches); err != nil || got != want {
			t.Errorf("%s: got %s and %v, want %s", c.name, got, err, want)
		}
		if _, err := Reinstate(t.Context(), b, []string{"x"}); err != nil || len(b.Names(catalog.RetiredSuffix)) > 0 {
			t.Errorf("%s: %v, and %v stay", c.name, err, b.Names(catalog.RetiredSuffix))
		}
	}
}

func TestAdviceOnBranches(t *testing.T) {
	for drawing, want := range map[string]string{
		"a: 1 2-3, b<a@3: 4-5, c<b@5: 6-7, t<a@2: 3-9": "retire ARCHIVE c b a",
		"a: 1 2-3, b<a@3: 4-7, t<b@5: 6-9":             "retire ARCHIVE b",
		"t: 1 2-5, d<t@3: 4-4":                         "retire ARCHIVE d",
		"a: 1 2-3, t: 5":                               "restore ARCHIVE --timeline a",
	} {
		if got := drawn(t, drawing, newestOnly).Alarm("t", archive.Config{}).Advice; !strings.HasSuffix(got, want) {
			t.Errorf("advice for %q = %q, want the suffix %q", drawing, got, want)
		}
	}
}

func TestNewestPointSkipsOldChunks(t *testing.T) {
	b := &membucket.Bucket{}
	draw(t, b, noon, "a: 1 1000 1001-1002, b<a@1002: 1003-1004")
	for i := 2; i <= 1000; i++ {
		put(t, b, "a", noon, fmt.Sprintf("%d-%d", i, i))
	}
	put(t, b, "unclaimed", noon, "1")
	in := &reader{bucket: &bucket{inner: b}}
	if l, err := in.listBucket(t.Context(), newestOnly); err != nil || len(l.objects["a"]) > 2*sortedListingThreshold {
		t.Errorf("%v after %d names", err, len(l.objects["a"]))
	}
	c, err := in.catalog(t.Context(), newestOnly)
	if err != nil {
		t.Fatal(err)
	}
	if got := words(catalog.PlanNewest(c.Find("b")).Objects()...); got != "1000 1001-1002 1003-1004" || len(c.Find("a").Chunks) != 1 || len(c.Branches()) != 2 {
		t.Errorf("the plan is %s, from %d chunks; the branches are %v", got, len(c.Find("a").Chunks), branchNames(c))
	}
}

func TestInitialMembersHearWritersWithoutSigns(t *testing.T) {
	for changed, alive := range map[string]bool{"a: 4-5": true, "a: 9": true, "new:": true, "a: 3": false, "old: 2-3": false} {
		synctest.Test(t, func(t *testing.T) {
			b := &membucket.Bucket{}
			draw(t, b, time.Now(), "a: 1 2-3, old: 1, old.retired")
			s := newActivityDetector(archive.Config{Bucket: b})
			s.checkActivity(t.Context())
			draw(t, b, time.Now(), changed)
			if err := s.checkActivity(t.Context()); errors.Is(err, errClusterAlive) != alive || s.checkActivity(t.Context()) != nil {
				t.Errorf("checkActivity after %q = %v, want errClusterAlive = %v, and nil from the next check",
					changed, err, alive)
			}
		})
	}
}

// The oldest base of a pruned timeline does not say when its cluster began.
func TestOldClusterIsNotToldToRestoreAStranger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &membucket.Bucket{}
		draw(t, b, time.Now(), "t: 1 2-10 10 11-100, drill: 5")
		check := func(when string) {
			if got := catalogOf(t, b).Alarm("t", archive.Config{}).Advice; !strings.HasSuffix(got, "retire ARCHIVE drill") {
				t.Errorf("%s pruning: %s", when, got)
			}
		}
		check("before")
		began := time.Now()
		time.Sleep(101 * time.Hour)
		put(t, b, "t", began, "101-101")
		own := catalogOf(t, b).Metadata.NewestRecord["t"]
		if err := prune(t.Context(), &reader{bucket: &bucket{inner: b}}, own, own.Retention); err != nil {
			t.Fatal(err)
		}
		check("after")
	})
}
