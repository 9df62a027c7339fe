package archiver

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
	"github.com/replkv/replkv/kv"
)

// draw stores an archive such as "a: 1 2-4, b<a@4: 5-7, a_b.continued". There, b branches off at
// entry 4 of a. With "@4/", that entry is partly applied, and "<<" is an automatic restore. See put
// for the objects. A timeline's "doubt@3" is a marker, and so is each part without a colon.
func draw(t *testing.T, b *membucket.Bucket, began time.Time, drawing string) {
	for part := range strings.SplitSeq(drawing, ", ") {
		head, objects, isTimeline := strings.Cut(part, ":")
		if !isTimeline {
			b.Write(catalog.MetadataDir+part, catalog.MarkerContent)
			continue
		}
		name, from, _ := strings.Cut(head, "<")
		from, self := strings.CutPrefix(from, "<")
		c := &catalog.OwnerRecord{Timeline: name, Term: 1, Retention: 20 * time.Hour}
		if parent, at, ok := strings.Cut(from, "@"); ok {
			j := catalog.BranchPoint{PartlyApplied: strings.HasSuffix(at, "/")}
			if _, err := fmt.Sscan(strings.TrimSuffix(at, "/"), &j.Index); err != nil {
				t.Fatal(err)
			}
			c.Origin = catalog.Origin{Timeline: parent, Point: archive.Point{Revision: kv.Revision(j.Index)}, BranchPoint: j, AutoRestored: self}
		}
		if err := putOwnerRecord(t.Context(), &bucket{inner: b}, c); err != nil {
			t.Fatal(err)
		}
		objects, suspectUpTo, _ := strings.Cut(objects, "doubt@")
		if index := uint64(0); suspectUpTo != "" {
			fmt.Sscan(suspectUpTo, &index)
			b.Write(catalog.SuspectMarkerName(name, index), catalog.MarkerContent)
		}
		put(t, b, name, began, objects)
	}
}

func drawn(t *testing.T, drawing string, d listingScope) *catalog.Catalog {
	b := &membucket.Bucket{}
	draw(t, b, noon, drawing)
	c, err := readCatalog(t.Context(), &bucket{inner: b}, d)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestPlansAcrossJoints(t *testing.T) {
	for _, c := range []struct {
		name, archive string
		revision      kv.Revision
		want, refusal string
	}{
		{name: "a child without a base", archive: "a: 1 2-4, b<a@4: 5-7", want: "1 2-4 5-7"},
		{name: "a grandchild", archive: "a: 1 2-4, b<a@4: 5-7, c<b@7: 8-9", want: "1 2-4 5-7 8-9"},
		{name: "a child at a base", archive: "a: 1 2-4 4, b<a@4: 5-7", want: "4 5-7"},
		{name: "a cut entry needs the base before it", archive: "a: 1 2-4 4, b<a@4/: 5-7", want: "1 2-4 5-7"},
		{name: "a child's own base", archive: "a: 1 2-4, b<a@4: 5-7 7 8-9", want: "7 8-9"},
		{name: "the parent stands in for a lost base", archive: "a: 1 2-4, b<a@4: 5-7 7! 8-9", want: "1 2-4 5-7 8-9"},
		{name: "an unfinished base of the child", archive: "a: 1 2-4, b<a@4: 5-7 7?", want: "1 2-4 5-7"},
		{name: "it is better than nothing", archive: "b<a@4: 5-7 7?", want: "7"},
		{name: "it does not outgrow a child once its own parent is pruned", archive: "b<a@4: 5-7 8?, c<b@7: 8-9 9", want: "9"},
		{name: "nor if it is historical", archive: "b<a@4: 5-7 8?, c<b@7: 8-9, d<c@9: 10-11 11, b_c.continued, c_d.continued", want: "11"},
		{name: "it stays in sight if the child cannot be restored", archive: "b<a@4: 5-7 8?, c<b@7: 8-9", refusal: "b ends with revision 8"},
		{name: "a child may need it", archive: "b<a@4: 5-7 8?, c<b@8: 9-10", want: "8 9-10"},
		{name: "a child that has stored nothing", archive: "a: 1 2-4, b<a@4:, c<a@4: 5-6", want: "1 2-4 5-6"},
		{name: "a revision of the child", archive: "a: 1 2-4, b<a@4: 5-7 8-9", revision: 7, want: "1 2-4 5-7"},
		{name: "a revision of the parent", archive: "a: 1 2-4, b<a@4: 5-7", revision: 3, want: "1 2-4"},
		{name: "an earlier point", archive: "a: 1 2-4 5-7 7, b<a@3: 4-9, a.retired", want: "1 2-4 4-9"},
		{name: "a parent that has gone on", archive: "a: 1 2-4 5-6, b<a@4: 5-7", refusal: "several branches"},
		{name: "a parent without its end", archive: "a: 1 2-3, b<a@4: 5-7", refusal: "the timeline a lacks revision 4"},
		{name: "a child without its beginning", archive: "a: 1 2-4, b<a@4: 8-9", refusal: "the object before b/log"},
		{name: "a stranger's unfinished base", archive: "a: 1 2-4, x: 9?", want: "1 2-4"},
		{name: "a stranger's base", archive: "a: 1 2-4, x: 9", refusal: "several branches"},
		{name: "settled ancestors", archive: "a: 1 2-4, b<a@4: 5-7, c<b@7: 8-9 9, a_b.continued, b_c.continued", want: "9"},
		{name: "a settled ancestor is needed again", archive: "a: 1 2-4, b<a@4: 5-7 7!, a_b.continued", want: "1 2-4 5-7"},
		{name: "a retired child settles nothing", archive: "a: 1 2-4, b<a@4: 5-7 7, a_b.continued, b.retired", want: "1 2-4"},
		{name: "nor does a rival", archive: "a: 1 2-4, b<a@4: 5-7 7, a_b.continued, a_b.rivals", refusal: "several branches"},
		{name: "a retired link", archive: "a: 1, b<a@1: 2-3, c<b@3: 4-5 5, a_b.continued, b_c.continued, b.retired", want: "5"},
		{name: "a claim without data", archive: "a:", refusal: "replkv archive retire ARCHIVE a"},
		{name: "a retired claim without data", archive: "a:, a.retired", refusal: catalog.ErrNoData.Error()},
	} {
		for _, d := range []listingScope{wholeArchive, newestOnly} {
			if c.revision != 0 && d == newestOnly {
				continue
			}
			var p *catalog.Plan
			all, src := drawn(t, c.archive, d), archive.Source{Revision: c.revision}
			tip, err := all.SelectBranch(src)
			if err == nil {
				if p, _ = catalog.PlanFor(all.WithAncestors(tip), src, nil); p == nil {
					err = catalog.ExplainNoPlan(all.WithAncestors(tip), src, nil)
				}
			}
			if err != nil && (c.refusal == "" || !strings.Contains(err.Error(), c.refusal) || IsEmpty(err) != (c.refusal == catalog.ErrNoData.Error())) {
				t.Errorf("%s, everything %v: %v", c.name, d, err)
			} else if err == nil && words(p.Objects()...) != c.want {
				t.Errorf("%s, everything %v: the plan is %q", c.name, d, words(p.Objects()...))
			}
		}
	}
}

func TestSettledClaimsAreNotRead(t *testing.T) {
	c := drawn(t, "a: 1, b<a@1: 2-3, c<b@3: 4-5 5, d<c@5: 6-7, a_b.continued, b_c.continued", newestOnly)
	if len(c.Metadata.Records) != 2 || len(c.Timelines) != 2 {
		t.Errorf("it has read %d claims, and %d timelines", len(c.Metadata.Records), len(c.Timelines))
	}
	if tip, err := c.SelectBranch(archive.Source{Timeline: "a", Continuations: true}); err != nil || tip.Name != "d" {
		t.Errorf("the continuation of a settled timeline: %v, %v", tip, err)
	}
}

// TestWhatIsDue judges the timeline t.
func TestWhatIsDue(t *testing.T) {
	for _, c := range []struct {
		archive string
		change  func(*catalog.BasePolicy)
		exposed error
		due     bool
	}{
		{archive: "t:", exposed: catalog.ErrNoBase, due: true},
		{archive: "t: 1 2-4"},
		{archive: "t: 1 2-4 7-8", exposed: catalog.ErrNoBase, due: true},
		{archive: "t: 1 2-4 doubt@1", exposed: catalog.ErrSuspectBase, due: true},
		{archive: "t: 1 2-4 4 doubt@4", exposed: catalog.ErrSuspectBase, due: true},
		{archive: "t: 1 2-5 5 doubt@4"},
		{archive: "a: 1 2-4, t<a@4:"},
		{archive: "a: 1 2-4, t<a@4: 5-6"},
		{archive: "a: 1 2-4, t<a@4: 5-6 doubt@6", exposed: catalog.ErrSuspectBase, due: true},
		{archive: "a: 1 2-3, t<a@4:", exposed: catalog.ErrNoBase, due: true},
		{archive: "a: 1 2-4, t<a@3: 4-6", due: true},
		{archive: "a: 1 2-4, t<a@4: 5-6, a_t.rivals", due: true},
		{archive: "a: 1, b<a@1: 2-3, t<b@3: 4-5"},
		{archive: "a: 1, b<a@1: 2-3, c<b@3: 4-5, t<c@5: 6-7", due: true},
		{archive: "a: 1 2-4, t<a@4: 5-6", change: func(b *catalog.BasePolicy) { b.Key = 1 }, due: true},
		{archive: "t: 1 2-4", change: func(b *catalog.BasePolicy) { b.Format++ }, due: true},
		{archive: "a: 1 2-4, t<a@4: 5-6 7-8", change: func(b *catalog.BasePolicy) { b.MinReplayCost = 2 }, due: true},
		{archive: "t: 1 2-4", change: func(b *catalog.BasePolicy) { b.Now = b.Now.Add(25 * time.Hour) }, due: true},
		{archive: "t: 1", change: func(b *catalog.BasePolicy) { b.Now = b.Now.Add(25 * time.Hour) }},
		{archive: "t: 1 2-4", change: func(b *catalog.BasePolicy) { b.Retention, b.Now = time.Hour, b.Now.Add(31*time.Minute) }, due: true},
	} {
		b := &membucket.Bucket{}
		draw(t, b, noon, c.archive)
		all, err := (&reader{bucket: &bucket{inner: b}}).catalogFor(t.Context(), catalogOf(t, b).Metadata, "t")
		if err != nil {
			t.Fatal(err)
		}
		policy := catalog.BasePolicy{MinChunkCost: 1, MinReplayCost: 100, Now: time.Now()}
		if c.change != nil {
			c.change(&policy)
		}
		p := catalog.PlanNewest(all.Listed["t"])
		if exposed, due := p.CheckReliable(), policy.BaseDue(all.Metadata, p); !errors.Is(exposed, c.exposed) || due != c.due {
			t.Errorf("%s: the exposure is %v, and due is %v", c.archive, exposed, due)
		}
	}
}

func TestSuccessors(t *testing.T) {
	for drawing, want := range map[string]string{
		"t: 1 2-4":                          "",
		"t: 1 2-4, b<t@4:":                  "b",
		"t: 1 2-4, b<t@4: 5, t_b.continued": "b",
		"a: 1 2-4, t<a@4:, b<a@4: 5-6":      "b",
		"a: 1 2-4, t<a@4:, b<a@4: 5-6 6, c<b@6:, a_b.continued, b_c.continued": "c",
		"a: 1 2-4, b<a@4:, t<a@4:":           "",
		"t: 1 2-4, b<t@3: 4-5":               "",
		"t: 1 2-4, b<t@4: 5-6, b.retired":    "",
		"t: 1 2-4, b<t@4: 5-6, b_t.rivals":   "",
		"t: 1 2-4, x: 1 2-4, b<x@4: 5-6 7-8": "",
	} {
		synctest.Test(t, func(t *testing.T) {
			b := &membucket.Bucket{}
			for part := range strings.SplitSeq(drawing, ", ") {
				draw(t, b, noon, part)
				time.Sleep(time.Minute)
			}
			c := catalogOf(t, b)
			if got := c.Metadata.Successor(cmp.Or(c.Listed["t"], c.Metadata.NewTimelineObjects("t"))); got != want {
				t.Errorf("successor of t in %q = %q, want %q", drawing, got, want)
			}
		})
	}
}

// TestPruneAcrossJoints is like TestPrune. The leader's timeline is t.
func TestPruneAcrossJoints(t *testing.T) {
	for _, c := range []struct{ name, old, recent, want, marks string }{
		{name: "the child needs its parent", old: "a: 1 2-3 3 4-4, t<a@4: 5-6", recent: "7-99", want: "a: 3 4-4, t: 5-6 7-99"},
		{name: "and its grandparent", old: "a: 1 2-4, b<a@4: 5-6, t<b@6: 7-8", recent: "9-99", want: "a: 1 2-4, b: 5-6, t: 7-8 9-99"},
		{name: "a cut entry needs the base before it", old: "a: 1 2-4 4, t<a@4/: 5-6", recent: "7-99", want: "a: 1 4 2-4, t: 5-6 7-99"},
		{name: "a recent base does not hide the parent", old: "a: 1 2-4, b<a@4: 5-6, t<b@6: 7-8", recent: "9-99 99", want: "a: 1 2-4, b: 5-6, t: 99 7-8 9-99"},
		{name: "the parent's base settles its ancestors", old: "a: 1 2-4, b<a@4: 5-6 6, d<a@4: 5-5, t<b@6: 7-8, d.retired", recent: "9-99 99",
			want: "a: 1 2-4, d: 5-5, b: 6, t: 99 7-8 9-99", marks: "a.retired a_b.continued d.retired"},
		{name: "an old one replaces them", old: "a: 1 2-4, b<a@4: 5-6, t<b@6: 7-8 8 doubt@7, a_b.continued", recent: "9-99", want: "t: 8 9-99"},
		{name: "settled ones expire", old: "a: 1 2-4, b<a@4: 5-6 6, t<b@6: 7-8, a_b.continued, b_t.continued", recent: "9-99 99", want: "b: 6, t: 99 7-8 9-99",
			marks: "b_t.continued"},
		{name: "a settled one that has grown stays, without its marker", old: "a: 1 2-4 5-5, t<a@4: 5-8 8, a_t.continued", recent: "9-99", want: "a: 1 2-4 5-5, t: 8 9-99"},
		{name: "a retired drill keeps what it needs", old: "t: 1 2-3 4-5 5, d<t@3: 4-4, d.retired", recent: "6-99", want: "d: 4-4, t: 1 5 2-3 6-99", marks: "d.retired"},
		{name: "also of an ancestor", old: "a: 1 2-3 4-5, d<a@3: 4-4, t<a@5: 6-7 7, d.retired", recent: "8-99", want: "a: 1 2-3, d: 4-4, t: 7 8-99",
			marks: "a.retired d.retired"},
	} {
		synctest.Test(t, func(t *testing.T) {
			b, began := &membucket.Bucket{}, time.Now()
			time.Sleep(10 * time.Hour)
			draw(t, b, began, c.old)
			time.Sleep(90 * time.Hour)
			put(t, b, "t", began, c.recent)
			for range 2 { // the second run must find nothing more
				err := prune(t.Context(), &reader{bucket: &bucket{inner: b}}, catalogOf(t, b).Metadata.NewestRecord["t"], 20*time.Hour)
				marks := slices.Concat(b.Names(catalog.ContinuedSuffix), b.Names(catalog.RetiredSuffix), b.Names(catalog.SuspectSuffix))
				slices.Sort(marks)
				if got := strings.ReplaceAll(strings.Join(marks, " "), catalog.MetadataDir, ""); err != nil || left(t, b) != c.want || got != c.marks {
					t.Errorf("%s: %v; left are %q and the marks %q", c.name, err, left(t, b), got)
				}
			}
		})
	}
}

func TestOldClaimsAreDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &membucket.Bucket{}
		draw(t, b, time.Now(), "a: 1 2-4, unused<a@4:, unfinished<a@4: 5?, stranger:, t<a@4: 5-6")
		b.Write(catalog.MetadataDir+"t_0_damaged.json", catalog.MarkerContent)
		time.Sleep(time.Minute)
		draw(t, b, time.Now(), "starting<a@4:")
		own := *catalogOf(t, b).Metadata.NewestRecord["t"]
		own.Index++
		if err := errors.Join(putOwnerRecord(t.Context(), &bucket{inner: b}, &own), prune(t.Context(), &reader{bucket: &bucket{inner: b}}, &own, time.Hour)); err != nil {
			t.Fatal(err)
		}
		if meta := catalogOf(t, b).Metadata; strings.Join(meta.CurrentTimelines(), " ") != "a starting stranger t unfinished" || len(meta.RecordObjects["t"]) != 1 || !meta.HasObject(own.Name) {
			t.Errorf("left are %q", b.Names(".json"))
		}
	})
}

func TestBaseBeforeDoubtedOne(t *testing.T) {
	for drawing, want := range map[string]string{
		"t: 1 2-4 4 5-6 doubt@5":                     "1 2-4 5-6",
		"a: 1 2-4 4 5-6 doubt@2, t<a@6: 7-8 doubt@7": "4 5-6 7-8",
		"t: 4 5-6 doubt@5":                           "4 5-6",
		"t: 1 2-4 4 5-6 doubt@5, t: doubt@2":         "4 5-6",
		"t: 1 2-4 4 5-6 doubt@3":                     "4 5-6",
		"a: 1 2-4, t<a@4: 5-6 6 7-8 doubt@7":         "1 2-4 5-6 7-8",
	} {
		if p, err := new(restore).choosePlan(t.Context(), drawn(t, drawing, wholeArchive), newExcludedObjects()); err != nil || words(p.Objects()...) != want {
			t.Errorf("plan for %q = %q, %v, want %q", drawing, words(p.Objects()...), err, want)
		}
	}
}

func TestLeaderOvertakesInitialMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &membucket.Bucket{}
		draw(t, b, noon, "t: 1 2-4")
		time.Sleep(time.Minute)
		initialMember := &catalog.OwnerRecord{Timeline: "b", Origin: catalog.Origin{Timeline: "t", Point: archive.Point{Revision: 4}}}
		if err := putOwnerRecord(t.Context(), &bucket{inner: b}, initialMember); err != nil {
			t.Fatal(err)
		}
		for _, successor := range []string{"b", ""} {
			if c := catalogOf(t, b); c.Metadata.Successor(c.Find("t")) != successor || c.Metadata.HasNewerRestoreAttempt("t") != (successor != "") || len(c.Metadata.Descendants("t")) > 0 {
				t.Errorf("want the successor %q, and no rival", successor)
			}
			time.Sleep(time.Minute)
			draw(t, b, noon, "t:")
		}
	})
}
