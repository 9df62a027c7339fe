package timeline

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/kv"
)

// left describes an archive, such as "t: 1 6 2-4 5-7".
func left(t *testing.T, b *membucket.Bucket) string {
	var out []string
	for _, c := range catalogOf(t, b).timelines {
		out = append(out, c.name+": "+words(slices.Concat(c.bases, c.chunks)...))
	}
	return strings.Join(out, ", ")
}

// TestPrune stores some objects at hour 10 and the others at hour 100. The retention is 50 hours.
func TestPrune(t *testing.T) {
	for _, c := range []struct {
		name, old, recent string
		parent            string      // the objects of the timeline from which this one was restored
		from              kv.Revision // the revision of that restore
		parentKeeps       time.Duration
		wait              time.Duration
		want              string
	}{
		{name: "the newest old base stays", old: "1 2-4 5-7 6 8-9", recent: "10-99 99", want: "t: 6 99 5-7 8-9 10-99"},
		{name: "the only base stays", old: "1 2-4", recent: "5-99", want: "t: 1 2-4 5-99"},
		{name: "an unverified base replaces nothing", old: "1 2-4 4?", recent: "5-99 99?", want: "t: 1 99 2-4 5-99"},
		{name: "a lost base replaces nothing", old: "1 2-4 4!", recent: "5-99", want: "t: 1 2-4 5-99"},
		{name: "a base that was uploaded late is not old", old: "1 2-4", recent: "4 5-99", want: "t: 1 4 2-4 5-99"},
		{name: "the member's clock is far ahead", old: "1 2-4", recent: "5-99 99", wait: 1000 * time.Hour, want: "t: 1 99 2-4 5-99"},
		{name: "a continued timeline goes", parent: "1 2-4", from: 4, parentKeeps: 50 * time.Hour, old: "8", recent: "9-99", want: "t: 8 9-99"},
		{name: "it stays within the retention", parent: "1 2-3 3 4-4", from: 4, parentKeeps: 50 * time.Hour, recent: "90 91-99", want: "parent: 3 4-4, t: 90 91-99"},
		{name: "a longer retention of the parent holds", parent: "1 2-3 3 4-4", from: 4, parentKeeps: 95 * time.Hour, old: "6 7-8 8", recent: "9-99", want: "parent: 1 3 2-3 4-4, t: 8 9-99"},
		{name: "a parent that keeps everything stays", parent: "1 2-4", from: 4, parentKeeps: -1, old: "6 7-8 8", recent: "9-99", want: "parent: 1 2-4, t: 8 9-99"},
		{name: "a parent without a recorded retention stays", parent: "1 2-4", from: 4, old: "6 7-8 8", recent: "9-99", want: "parent: 1 2-4, t: 8 9-99"},
		{name: "a longer retention ends too", parent: "1 2-4", from: 4, parentKeeps: 80 * time.Hour, old: "8", recent: "9-99", want: "t: 8 9-99"},
		{name: "a shorter retention of the parent does not count", parent: "1 2-3 3 4-4", from: 4, parentKeeps: time.Hour, recent: "90 91-99", want: "parent: 3 4-4, t: 90 91-99"},
		{name: "another branch stays", parent: "1 2-3 3 4-4", from: 3, parentKeeps: 50 * time.Hour, old: "8", recent: "9-99", want: "parent: 1 3 2-3 4-4, t: 8 9-99"},
	} {
		synctest.Test(t, func(t *testing.T) {
			b, began := &membucket.Bucket{}, time.Now()
			time.Sleep(10 * time.Hour)
			if c.parent != "" {
				put(t, b, "parent", began, c.parent)
				if err := (&claim{Timeline: "parent", Term: 1, Retention: c.parentKeeps}).put(t.Context(), &bucket{inner: b}); err != nil {
					t.Fatal(err)
				}
				putOrigin(t, b, "t", "parent", c.from)
			}
			put(t, b, "t", began, c.old)
			time.Sleep(90 * time.Hour)
			put(t, b, "t", began, c.recent)
			time.Sleep(c.wait)
			if err := prune(t.Context(), &bucket{inner: b}, &claim{Timeline: "t", Term: 1}, 50*time.Hour); err != nil || left(t, b) != c.want {
				t.Errorf("%s: %v; left are %q, want %q", c.name, err, left(t, b), c.want)
			}
		})
	}
}

// TestInterruptedPrune fails each deletion in turn. No base may be left whose chunks are gone.
func TestInterruptedPrune(t *testing.T) {
	for allowed, finished := 0, false; !finished; allowed++ {
		synctest.Test(t, func(t *testing.T) {
			b, began := &membucket.Bucket{}, time.Now()
			time.Sleep(10 * time.Hour)
			put(t, b, "t", began, "1 2-3 3 4-5 6-7 7")
			time.Sleep(90 * time.Hour)
			put(t, b, "t", began, "8-99")
			deleted := 0
			b.SetFaults(func(verb, _ string) membucket.Fault {
				if verb == "delete" {
					if deleted++; deleted > allowed {
						return membucket.Fail
					}
				}
				return membucket.None
			})
			finished = prune(t.Context(), &bucket{inner: b}, &claim{Timeline: "t", Term: 1}, 50*time.Hour) == nil
			if s := catalogOf(t, b).find("t").stretches(); len(s) != 1 || s[0].end().index != 99 || finished && left(t, b) != "t: 7 8-99" || allowed > 10 {
				t.Fatalf("after %d deletions, left are %q", allowed, left(t, b))
			}
		})
		finished = finished || t.Failed()
	}
}
