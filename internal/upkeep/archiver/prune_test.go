package archiver

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/testkit/interrupt"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
	"github.com/replkv/replkv/kv"
)

// left describes an archive, such as "t: 1 6 2-4 5-7".
func left(t *testing.T, b *membucket.Bucket) string {
	var out []string
	for _, c := range catalogOf(t, b).Timelines {
		out = append(out, c.Name+": "+words(slices.Concat(c.Bases, c.Chunks)...))
	}
	return strings.Join(out, ", ")
}

// TestPrune stores some objects at hour 10 and the others at hour 100. That gap counts as a day,
// and the retention is 20 hours.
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
		{name: "a continued timeline goes", parent: "1 2-4", from: 4, parentKeeps: 20 * time.Hour, old: "8", recent: "9-99", want: "t: 8 9-99"},
		{name: "it stays within the retention", parent: "1 2-3 3 4-4", from: 4, parentKeeps: 20 * time.Hour, recent: "90 91-99", want: "parent: 3 4-4, t: 90 91-99"},
		{name: "a longer retention of the parent holds", parent: "1 2-3 3 4-4", from: 4, parentKeeps: 95 * time.Hour, old: "6 7-8 8", recent: "9-99", want: "parent: 1 3 2-3 4-4, t: 8 9-99"},
		{name: "a parent that keeps everything stays", parent: "1 2-4", from: 4, parentKeeps: -1, old: "6 7-8 8", recent: "9-99", want: "parent: 1 2-4, t: 8 9-99"},
		{name: "a parent without a recorded retention stays", parent: "1 2-4", from: 4, old: "6 7-8 8", recent: "9-99", want: "parent: 1 2-4, t: 8 9-99"},
		{name: "a longer retention ends too", parent: "1 2-4", from: 4, parentKeeps: 22 * time.Hour, old: "8", recent: "9-99", want: "t: 8 9-99"},
		{name: "a shorter retention of the parent does not count", parent: "1 2-3 3 4-4", from: 4, parentKeeps: time.Hour, recent: "90 91-99", want: "parent: 3 4-4, t: 90 91-99"},
		{name: "another branch stays", parent: "1 2-3 3 4-4", from: 3, parentKeeps: 20 * time.Hour, old: "8", recent: "9-99", want: "parent: 1 3 2-3 4-4, t: 8 9-99"},
	} {
		synctest.Test(t, func(t *testing.T) {
			b, began := &membucket.Bucket{}, time.Now()
			time.Sleep(10 * time.Hour)
			if c.parent != "" {
				put(t, b, "parent", began, c.parent)
				if err := putOwnerRecord(t.Context(), &bucket{inner: b}, &catalog.OwnerRecord{Timeline: "parent", Term: 1, Retention: c.parentKeeps}); err != nil {
					t.Fatal(err)
				}
				putOrigin(t, b, "t", "parent", c.from)
			}
			put(t, b, "t", began, c.old)
			time.Sleep(90 * time.Hour)
			put(t, b, "t", began, c.recent)
			time.Sleep(c.wait)
			if err := prune(t.Context(), &reader{bucket: &bucket{inner: b}}, &catalog.OwnerRecord{Timeline: "t", Term: 1}, 20*time.Hour); err != nil || left(t, b) != c.want {
				t.Errorf("%s: %v; left are %q, want %q", c.name, err, left(t, b), c.want)
			}
		})
	}
}

// TestRunsAgain fails each call of the bucket, before or after its effect. No base may ever be left
// whose chunks are gone, and the next run must delete the rest.
func TestRunsAgain(t *testing.T) {
	type ancestor struct {
		name, objects string
		end           kv.Revision
		keeps         time.Duration
	}
	const keeps = 20 * time.Hour
	for _, c := range []struct {
		name       string
		ancestors  []ancestor // oldest first
		old        string
		want       string
		wantClaims string
	}{
		{name: "one timeline", old: "1 2-3 3 4-5 5? 6-7 7", want: "t: 7 8-99", wantClaims: "t"},
		{name: "two ancestors", ancestors: []ancestor{{"a", "1 2-2", 2, keeps}, {"b", "3 4-4 4 5-5", 5, keeps}},
			old: "6 7-7 7", want: "t: 7 8-99", wantClaims: "t"},
		{name: "an ancestor that stays", ancestors: []ancestor{{"a", "1 2-2", 2, -1}, {"b", "3 4-4 4 5-5", 5, keeps}},
			old: "6 7-7 7", want: "a: 1 2-2, t: 7 8-99", wantClaims: "a t"},
	} {
		t.Run(c.name, func(t *testing.T) {
			interrupt.Sweep(t, 1, func(t *testing.T, steps *interrupt.Steps) interrupt.Job {
				b, began := &membucket.Bucket{}, time.Now()
				time.Sleep(10 * time.Hour)
				var from catalog.Origin
				for _, a := range append(slices.Clone(c.ancestors), ancestor{name: "t", objects: c.old, keeps: keeps}) {
					put(t, b, a.name, began, a.objects)
					for term := range uint64(2) {
						if err := putOwnerRecord(t.Context(), &bucket{inner: b}, &catalog.OwnerRecord{Timeline: a.name, Term: term + 1, Retention: a.keeps, Origin: from}); err != nil {
							t.Fatal(err)
						}
					}
					from = catalog.Origin{Timeline: a.name, Point: archive.Point{Revision: a.end}}
				}
				time.Sleep(90 * time.Hour)
				put(t, b, "t", began, "8-99")
				return interrupt.Job{
					Run: func() error {
						defer b.SetFaults(nil)
						b.SetFaults(func(verb, name string) membucket.Fault {
							switch {
							case steps.Take(verb+" "+name) != nil:
								return membucket.Fail
							case steps.Take("the answer to "+verb+" "+name) != nil:
								return membucket.LoseAnswer
							}
							return membucket.None
						})
						return prune(t.Context(), &reader{bucket: &bucket{inner: b}}, &catalog.OwnerRecord{Timeline: "t", Term: 2}, keeps)
					},
					Between: func() {
						if s := catalogOf(t, b).Find("t").RestorableRanges(); len(s) != 1 || s[0].LastObject().Index != 99 {
							t.Errorf("after the interruption, left are %q", left(t, b))
						}
						if _, err := planned(t, b, "", 0); err != nil {
							t.Errorf("after the interruption, the newest point cannot be restored: %v", err)
						}
					},
					Restart: func() {}, // all data is in the bucket
					Model: func() map[string]string {
						return map[string]string{"objects": c.want, "claims": c.wantClaims, "the newest point": "t: 7 8-99"}
					},
					Data: func() map[string]string {
						var claimed []string
						for _, c := range catalogOf(t, b).Metadata.Records {
							claimed = append(claimed, c.Timeline)
						}
						slices.Sort(claimed)
						plan, err := planned(t, b, "", 0)
						if err != nil {
							plan = err.Error()
						}
						return map[string]string{"objects": left(t, b), "claims": strings.Join(slices.Compact(claimed), " "), "the newest point": plan}
					},
				}
			})
		})
	}
}
