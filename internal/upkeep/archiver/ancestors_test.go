package archiver

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
)

// These tests use archives with many timelines, as short runs leave them.

// drawRuns stores the timelines r0 to rLAST, each of which continues the one before. Every fifth
// has a base backup. Those before the last such backup are historical.
func drawRuns(t *testing.T, b *membucket.Bucket, last int) {
	began := time.Now().Add(-time.Duration(last+1) * time.Hour)
	draw(t, b, began, "r0: 1")
	for i := 1; i <= last; i++ {
		draw(t, b, began, fmt.Sprintf("r%d<<r%d@%d: %d-%d", i, i-1, i, i+1, i+1))
		if i%5 == 0 {
			put(t, b, fmt.Sprint("r", i), began, fmt.Sprint(i+1))
		}
		if i <= last/5*5 {
			draw(t, b, began, fmt.Sprintf("r%d_r%d.continued", i-1, i))
		}
	}
}

// pruneLater lets all objects expire, and then prunes as the leader of r60. Unless all is set,
// it ends after the first batch.
func pruneLater(t *testing.T, b *membucket.Bucket, all bool) {
	t.Helper()
	time.Sleep(200 * time.Hour)
	put(t, b, "r60", noon, "62-62")
	own := &catalog.OwnerRecord{Timeline: "r60", Term: 1}
	if _, err := pruneOldest(t.Context(), &reader{bucket: &bucket{inner: b}}, own, 20*time.Hour, all); err != nil {
		t.Fatal(err)
	}
}

func TestPruningBeginsWithTheOldestAncestors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := new(membucket.Bucket)
		drawRuns(t, b, 60)
		listed := map[string]bool{}
		b.SetFaults(func(verb, name string) membucket.Fault {
			if timeline, _, _ := strings.Cut(name, "/"); verb == "list" && strings.HasPrefix(name, "r") && timeline != "r60" {
				listed[timeline] = true
			}
			return membucket.None
		})
		pruneLater(t, b, false)
		if got := left(t, b); len(listed) != 16 || !strings.HasPrefix(got, "r15: 16, r16: 17-17,") {
			t.Errorf("the first batch has listed %d ancestors and left %q, want 16, and all from r15's base on", len(listed), got)
		}
		pruneLater(t, b, true)
		if got := left(t, b); got != "r60: 61 62-62" {
			t.Errorf("a long run has left %q, want only r60", got)
		}
	})
}

func TestPruningKeepsAGrownAncestorAtAnyPosition(t *testing.T) {
	for grown := 12; grown < 22; grown++ {
		for _, all := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				b := new(membucket.Bucket)
				drawRuns(t, b, 60)
				name := fmt.Sprint("r", grown)
				late := fmt.Sprintf("%d-%d", grown+2, grown+2)
				put(t, b, name, time.Now(), late)
				for range 2 {
					pruneLater(t, b, all)
				}
				if plan, err := planned(t, b, name, 0); err != nil || !strings.HasSuffix(plan, late) {
					t.Errorf("the plan for %s is %q, %v; want one that ends with its late write", name, plan, err)
				}
			})
		}
	}
}

func TestMissingMarkersMakeNoBranch(t *testing.T) {
	for seed := range uint64(10) {
		random := rand.New(rand.NewPCG(seed, 0))
		b := new(membucket.Bucket)
		drawRuns(t, b, 60)
		markers := b.Names(catalog.ContinuedSuffix)
		var missing []string
		for _, i := range random.Perm(len(markers))[:3] {
			missing = append(missing, markers[i])
			b.Write(markers[i], nil)
		}
		c, err := readCatalog(t.Context(), &bucket{inner: b}, newestOnly)
		if err != nil {
			t.Fatal(err)
		}
		if got := branchNames(c); !slices.Equal(got, []string{"r60"}) {
			t.Errorf("without %q, the branches are %q, want r60", missing, got)
		}
		due := c.HistoricalMarkers(catalog.PlanNewest(c.Find("r60")))
		slices.Sort(due)
		slices.Sort(missing)
		if !slices.Equal(due, missing) {
			t.Errorf("the markers to upload are %q, want %q", due, missing)
		}
	}
}

func TestMarkersHideNoBranch(t *testing.T) {
	for drawing, want := range map[string]string{
		"a: 1, b<<a@1: 2-3, t<<b@3: 4-5 5":                 "a_b b_t",
		"a: 1, b<<a@1: 2-3 3, t<<b@3: 4-5":                 "a_b",
		"a: 1 2-2, b<<a@1: 2-3, t<<b@3: 4-5 5":             "b_t",
		"a: 1, b<<a@1: 2-3 4-4, t<<b@3: 4-5 5":             "",
		"a: 1, b<<a@1: 2-3, t<<b@3: 4-5 5, b_t.rivals":     "",
		"a: 1, drill<a@1: 2-9, b<<a@1: 2-3, t<<b@3: 4-5 5": "a_b b_t",
	} {
		c := drawn(t, drawing, newestOnly)
		markers := c.HistoricalMarkers(catalog.PlanNewest(c.Find("t")))
		got := strings.NewReplacer(catalog.MetadataDir, "", catalog.ContinuedSuffix, "").Replace(strings.Join(markers, " "))
		if got != want {
			t.Errorf("%s: the markers are %q, want %q", drawing, got, want)
		}
	}
}

// drawLongRuns is like drawRuns, but each run has a base backup and so many chunks.
func drawLongRuns(t *testing.T, b *membucket.Bucket, last, chunks int) {
	draw(t, b, noon, "r0: 1")
	for run := 1; run <= last; run++ {
		from := 1 + (run-1)*chunks
		draw(t, b, noon, fmt.Sprintf("r%d<<r%d@%d: %d, r%d_r%d.continued", run, run-1, from, from+chunks/2, run-1, run))
		for i := from + 1; i <= from+chunks; i++ {
			put(t, b, fmt.Sprint("r", run), noon, fmt.Sprintf("%d-%d", i, i))
		}
	}
}

// readNewest returns the branches that a restore of the newest data sees, and its numbers of requests by verb.
func readNewest(t *testing.T, b *membucket.Bucket) (branches []string, requests map[string]int) {
	t.Helper()
	var mu sync.Mutex
	requests = map[string]int{}
	b.SetFaults(func(verb, _ string) membucket.Fault {
		mu.Lock()
		defer mu.Unlock()
		requests[verb]++
		return membucket.None
	})
	c, err := readCatalog(t.Context(), &bucket{inner: b}, newestOnly)
	if err != nil {
		t.Fatal(err)
	}
	return slices.Sorted(slices.Values(branchNames(c))), requests
}

func TestRestoreListsManyTimelinesWithFewRequests(t *testing.T) {
	b := new(membucket.Bucket)
	drawLongRuns(t, b, 60, 30)
	// Each skip of the listing costs a request, and another for the end of the skipped timeline.
	if _, requests := readNewest(t, b); requests["list"] > 9 || requests["get"] > 1 {
		t.Errorf("reading three pages of names has taken the requests %v, want at most 9 listings and one download", requests)
	}
}

func TestGrownAncestorIsABranch(t *testing.T) {
	const rest = ", t<<b@9: 10-11 11, a_b.continued, b_t.continued"
	for drawing, want := range map[string]string{
		"a: 1 2-3, b<<a@3: 4-9":                      "t",
		"a: 1 2-3 4-4, b<<a@3: 4-9":                  "a t",
		"a: 1 2-3 2-4, b<<a@3: 4-9":                  "a t",
		"a: 1 2-3 4, b<<a@3: 4-9":                    "a t",
		"a: 1 2-3 4?, b<<a@3: 4-9":                   "t", // an unverified base backup is no data
		"a: 1 2-3 4-4, b<<a@3: 4-9, a.retired":       "t",
		"a: 1 2-3, b<<a@3: 4-9 10-10":                "b t",
		"a: 1 2-3 4-4, b<<a@3: 4-9 10-10":            "a b t",
		"a: 1 2-3, b<<a@3: 6 7-9":                    "t", // b has a gap
		"a: 1 2-3 4-4, b<<a@3: 6 7-9":                "a t",
		"a: 1 2-3 4-6, b<<a@3: 6 7-9":                "a t",
		"a: 1 2-3 4-4, b<<a@3: 6-9 7":                "a t", // b has been pruned
		"a: 1 2-3, b<<a@3: 6 7-9, a_b_3.end":         "t",
		"a: 1 2-3 4-4, b<<a@3: 6 7-9, a_b_3.end":     "a t",
		"a: 1 2-3 4-4, b<<a@3: 6 7-9, a_b_three.end": "a t",
	} {
		if got := strings.Join(slices.Sorted(slices.Values(branchNames(drawn(t, drawing+rest, newestOnly)))), " "); got != want {
			t.Errorf("%s: the branches are %q, want %q", drawing, got, want)
		}
	}
}

// The parent has grown by just the entries of its child's first chunk.
func TestGrownAncestorOutlastsInterruptedPruning(t *testing.T) {
	for deletes, done := 0, false; !done; deletes++ {
		synctest.Test(t, func(t *testing.T) {
			b, began := new(membucket.Bucket), time.Now()
			draw(t, b, began, "a: 1 2-3 4-6, b<<a@3: 4-6 7-7 5, t<<b@7: 8-9 9, a_b.continued, b_t.continued")
			time.Sleep(100 * time.Hour)
			put(t, b, "t", began, "10-99")
			left := deletes
			b.SetFaults(func(verb, _ string) membucket.Fault {
				if verb != "delete" {
					return membucket.None
				}
				if left == 0 {
					return membucket.Fail
				}
				left--
				return membucket.None
			})
			done = prune(t.Context(), &reader{bucket: &bucket{inner: b}}, &catalog.OwnerRecord{Timeline: "t", Term: 1}, 20*time.Hour) == nil
			if got, _ := readNewest(t, b); !slices.Contains(got, "a") {
				t.Errorf("after %d deletions, the branches are %q, want a among them", deletes, got)
			}
			if done && deletes < 6 {
				t.Errorf("pruning has deleted only %d objects, want all of b", deletes)
			}
		})
	}
}

// The pruning of v0.8.0 deletes the children of a grown ancestor, and leaves its marker.
func TestGrownAncestorOutlivesItsChild(t *testing.T) {
	const pruned = "a: 1 2-3 4-4, t<<b@9: 10-11 11, a_b.continued"
	for _, d := range []listingScope{newestOnly, wholeArchive} {
		for drawing, want := range map[string]string{pruned: "a t", pruned + ", a.retired": "t"} {
			if got := strings.Join(slices.Sorted(slices.Values(branchNames(drawn(t, drawing, d)))), " "); got != want {
				t.Errorf("%s: the branches are %q, want %q", drawing, got, want)
			}
		}
		for _, lost := range []string{"b", "c"} { // a child that has only lost its record still continues its parent
			b := new(membucket.Bucket)
			draw(t, b, noon, "a: 1 2-3, b<<a@3: 4-5, c<<b@5: 6-9 9, t<<c@9: 10-11, a_b.continued, b_c.continued")
			for _, name := range b.Names(".json") {
				if strings.HasPrefix(name, catalog.MetadataDir+lost+"_") {
					b.Write(name, nil)
				}
			}
			c, err := readCatalog(t.Context(), &bucket{inner: b}, d)
			if err != nil {
				t.Fatal(err)
			}
			if got := branchNames(c); !slices.Equal(got, []string{"t"}) {
				t.Errorf("without the record of %s, the branches are %q, want t", lost, got)
			}
		}
	}
}

// The listing reads some timelines whole, skips the rest of others, and keeps only a part of most.
func TestGrownAncestorIsFoundInAnyListing(t *testing.T) {
	for _, size := range []struct{ runs, chunks int }{{45, 24}, {3, 150}} {
		intact := new(membucket.Bucket)
		drawLongRuns(t, intact, size.runs, size.chunks)
		tip := fmt.Sprint("r", size.runs)
		for run := range size.runs {
			b, name, late := intact.Clone(), fmt.Sprint("r", run), 2+run*size.chunks
			put(t, b, name, noon, fmt.Sprintf("%d-%d", late, late))
			if got, _ := readNewest(t, b); !slices.Contains(got, name) || !slices.Contains(got, tip) || len(got) != 2 {
				t.Errorf("%+v: the branches are %q, want %s and %s", size, got, name, tip)
			}
		}
	}
}
