package archiver

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
	"github.com/replkv/replkv/kv"
)

// put stores stand-ins for the objects of a timeline. "4" is a base at entry 4, "4?" one that has
// not been read back, "4!" one that has been lost, and "5-7" a chunk. Entry n has the revision n,
// and was appended n hours after began.
func put(t *testing.T, b *membucket.Bucket, timeline string, began time.Time, objects string) {
	for word := range strings.FieldsSeq(objects) {
		from, to, isChunk := strings.Cut(strings.TrimRight(word, "?!"), "-")
		o := &catalog.Object{Timeline: timeline, Kind: catalog.Chunk}
		if !isChunk {
			o.Kind, to = catalog.Base, from
		}
		var errs [2]error
		o.FirstIndex, errs[0] = strconv.ParseUint(from, 10, 64)
		o.Index, errs[1] = strconv.ParseUint(to, 10, 64)
		if err := errors.Join(errs[:]...); err != nil {
			t.Fatal(err)
		}
		o.Revision, o.At = kv.Revision(o.Index), catalog.Nanos(began.Add(time.Duration(o.Index)*time.Hour))
		o.Earliest, o.Latest = o.At, o.At
		if !strings.HasSuffix(word, "!") {
			b.Write(o.MakeName(), catalog.MarkerContent)
		}
		if !isChunk && !strings.HasSuffix(word, "?") {
			b.Write(o.MakeName()+catalog.ChecksumSuffix, catalog.MarkerContent)
		}
	}
}

// putOrigin claims a timeline that was restored from a revision of parent, if that is not "".
func putOrigin(t *testing.T, b *membucket.Bucket, timeline, parent string, rev kv.Revision) {
	c := &catalog.OwnerRecord{Timeline: timeline, Term: 1, Origin: catalog.Origin{Timeline: parent, Point: archive.Point{Revision: rev}}}
	if err := putOwnerRecord(t.Context(), &bucket{inner: b}, c); err != nil {
		t.Fatal(err)
	}
}

// words is the reverse of put.
func words(objects ...*catalog.Object) string {
	var out []string
	for _, o := range objects {
		if o.Kind == catalog.Base {
			out = append(out, fmt.Sprint(o.Index))
		} else {
			out = append(out, fmt.Sprintf("%d-%d", o.FirstIndex, o.Index))
		}
	}
	return strings.Join(out, " ")
}

func catalogOf(t *testing.T, b *membucket.Bucket) *catalog.Catalog {
	c, err := readCatalog(t.Context(), &bucket{inner: b}, wholeArchive)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// planned returns the timeline and the objects that a restore would read, or why it cannot.
// Revision 0 is the newest point.
func planned(t *testing.T, b *membucket.Bucket, timeline string, rev kv.Revision) (string, error) {
	c, src := catalogOf(t, b), archive.Source{Timeline: timeline, Revision: rev}
	tip, err := c.SelectBranch(src)
	if err != nil {
		return "", err
	}
	p, err := catalog.PlanFor(c.WithAncestors(tip), src, nil)
	if err != nil {
		t.Fatal(err)
	}
	if p == nil {
		return "", catalog.ExplainNoPlan(c.WithAncestors(tip), src, nil)
	}
	return p.Timeline.Name + ": " + words(append([]*catalog.Object{p.Base}, p.Chunks...)...), nil
}

func TestPlans(t *testing.T) {
	for _, c := range []struct {
		objects       string
		revision      kv.Revision
		want, refusal string
	}{
		{objects: "1", want: "1"},
		{objects: "1 2-4 5-7", want: "1 2-4 5-7"},
		{objects: "1 2-4 5-7", revision: 1, want: "1"},
		{objects: "1 2-4 5-7", revision: 3, want: "1 2-4"},
		{objects: "1 2-4 5-7 6 8-9", want: "6 5-7 8-9"},
		{objects: "1 2-4 5-7 6 8-9", revision: 5, want: "1 2-4 5-7"},
		{objects: "1 2-4 5-7 6? 8-9", want: "1 2-4 5-7 8-9"},
		{objects: "1 2-4 5-7 6! 8-9", want: "1 2-4 5-7 8-9"},
		{objects: "1? 2-4", want: "1 2-4"},                // better than no base
		{objects: "1 2-3 2-5 4-4 6-7", want: "1 2-5 6-7"}, // two leaders have uploaded the same entries
		{objects: "1 2-4 9 10-12", want: "9 10-12"},
		{objects: "1 2-4 9 10-12", revision: 4, want: "1 2-4"},
		{objects: "1 2-4 9 10-12", revision: 5, refusal: "it has a gap until revision 9"},
		{objects: "3 4-5", revision: 2, refusal: "it begins with revision 3"},
		{objects: "1 2-4", revision: 5, refusal: "it has nothing that late"},
		{objects: "1 2-4 8-9", refusal: "which had the log entries 5 to 7"},
		{objects: "1 2-4 8-9", revision: 4, want: "1 2-4"},
		{objects: "1 2-4 9!", refusal: ".base is missing"},
		{objects: "2-4", refusal: "nothing can be restored"},
		{objects: "", refusal: "it has no data"},
	} {
		b := &membucket.Bucket{}
		put(t, b, "t", noon, c.objects)
		got, err := planned(t, b, "", c.revision)
		if c.refusal == "" && got != "t: "+c.want || c.refusal != "" && (!errors.Is(err, archive.ErrNoPoint) || !strings.Contains(err.Error(), c.refusal)) {
			t.Errorf("plan for revision %d of %q = %q, %v, want the objects %q of t or ErrNoPoint with %q",
				c.revision, c.objects, got, err, c.want, c.refusal)
		}
	}
}

func TestPlansAcrossTimelines(t *testing.T) {
	for _, c := range []struct {
		name           string
		from, revision kv.Revision
		timeline, want string
		err            error
	}{
		{name: "continued", from: 7, want: "new: 20 21-22"},
		{name: "before the restore", from: 7, revision: 3, want: "old: 1 2-4"},
		{name: "between the two", from: 7, revision: 10, err: archive.ErrNoPoint},
		{name: "a fork", from: 4, err: archive.ErrFork},
		{name: "the old branch", from: 4, timeline: "old", want: "old: 1 2-4 5-7"},
		{name: "before the fork", from: 4, timeline: "new", revision: 4, want: "old: 1 2-4"},
		{name: "only on the other branch", from: 4, timeline: "new", revision: 5, err: archive.ErrNoPoint},
		{name: "no such timeline", from: 7, timeline: "other", err: archive.ErrNoPoint},
	} {
		b := &membucket.Bucket{}
		put(t, b, "old", noon, "1 2-4 5-7")
		put(t, b, "new", noon, "20 21-22")
		putOrigin(t, b, "new", "old", c.from)
		if got, err := planned(t, b, c.timeline, c.revision); got != c.want || !errors.Is(err, c.err) {
			t.Errorf("%s: plan = %q, %v, want %q, %v", c.name, got, err, c.want, c.err)
		}
	}
}
