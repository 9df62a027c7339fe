package archiver

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
	"github.com/replkv/replkv/kv"
)

func TestChoose(t *testing.T) {
	// A word is a timeline's name and what the log says about it. The newest owner record comes
	// first, and "-" has no data.
	for _, c := range []struct{ candidates, remembered, want string }{
		{"", "", "none"},
		{"a:ours", "", "a"},
		{"a:foreign", "a", "leave a"},
		{"a:unknown", "", "a"},
		{"a:foreign b:ours", "a", "b"},
		{"a:ours b:ours+", "a", "b"},
		{"a:ours+- b:ours", "a", "b"},
		{"a:unknown b:unknown", "b", "b"},
		{"a:unknown b:unknown", "", "leave a"},
		{"a:unknown b:foreign", "b", "leave b"},
		{"a:unknown- b:unknown-", "b", "a"},
		{"a:foreign- b:ours-", "", "b"},
	} {
		var all []*candidateTimeline
		for word := range strings.FieldsSeq(c.candidates) {
			name, is, _ := strings.Cut(word, ":")
			x := &candidateTimeline{record: &catalog.OwnerRecord{Timeline: name}, objects: &catalog.TimelineObjects{Chunks: []*catalog.Object{{}}}, commonIndex: uint64(strings.Count(is, "+")),
				match: map[string]logMatch{"ours": sameLog, "foreign": otherLog}[strings.TrimRight(is, "+-")]}
			if strings.HasSuffix(is, "-") {
				x.objects.Chunks = nil
			}
			all = append(all, x)
		}
		got := "none"
		if x, ok := chooseTimeline(all, c.remembered); x != nil {
			got = map[bool]string{false: "leave "}[ok] + x.record.Timeline
		}
		if got != c.want {
			t.Errorf("chooseTimeline(%q, %q) = %q, want %q", c.candidates, c.remembered, got, c.want)
		}
	}
}

func TestLostClustersTimelineIsOwnOnlyIfThisClusterHasWrittenIt(t *testing.T) {
	directory, lost, restored := [16]byte{1}, [16]byte{2}, [16]byte{3}
	record := func(timeline, parent string, lineage [16]byte) *catalog.OwnerRecord {
		return &catalog.OwnerRecord{
			Timeline:       timeline,
			Origin:         catalog.Origin{Timeline: parent},
			IdentityHashes: []string{catalog.IdentityHash(directory), catalog.IdentityHash(lineage)},
		}
	}
	for writer, want := range map[[16]byte]string{lost: "child", restored: "parent child"} {
		parent, child := record("parent", "", writer), record("child", "parent", restored)
		meta := catalog.Metadata{
			Listed:       make([]archive.Object, 2),
			NewestRecord: map[string]*catalog.OwnerRecord{"parent": parent, "child": child},
		}
		var got []string
		for _, c := range withoutLostClusters(meta, []*catalog.OwnerRecord{parent, child}, restored, command.BootstrapGap) {
			got = append(got, c.Timeline)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("after the cluster %x has written the parent, the own timelines are %q, want %q", writer[0], got, want)
		}
	}
}

// TestSplit has two copies that agree up to entry 4, and have both written into one timeline since.
func TestSplit(t *testing.T) {
	own, other := logAt(t, 0, 1, 2, 3, 4, 5, 6), logAt(t, 0, 1, 2, 3, 14, 15)
	_, tip := stored(t, own)
	_, copied := stored(t, other)
	tip.Chunks = append(tip.Chunks, catalog.Last(copied.Chunks))
	tip.Sort()
	x := &candidateTimeline{record: &catalog.OwnerRecord{Timeline: "t"}, objects: tip}
	h := committedLog{log: own, applied: 7, complete: true}
	if h.compareWithLog(x); x.match != otherLog || x.firstOtherObject.Index != 6 {
		t.Fatalf("candidate after compareWithLog = %+v, want otherLog, with the first other object at index 6", x)
	}
	c := h.splitRecord(x, []string{"d"}, 2)
	if c.Origin.Revision != 4 || !slices.Equal(c.DisownedFingerprints, []uint64{catalog.Last(tip.Chunks).Fingerprint}) || c.Timeline == "t" {
		t.Errorf("splitRecord = %+v, want a new timeline from revision 4 that disowns only the last chunk", c)
	}
	for name, h := range map[string]committedLog{"lags": {log: own, applied: 4}, "has truncated its log": {log: raft.NewInmemStore(), applied: 7, complete: true}} {
		if is := h.match(x.firstOtherObject.Index, x.firstOtherObject.Fingerprint); is != matchUnknown {
			t.Errorf("a member that %s finds %v", name, is)
		}
	}
}

// TestBranches has the timeline a, which b continues, which c continues. d comes from the middle of
// a.
func TestBranches(t *testing.T) {
	for _, c := range []struct {
		marks, line, want string
		err               error
	}{
		{err: archive.ErrFork},
		{marks: "d.retired", want: "c"},
		{marks: "c.retired b.retired a.retired", want: "d"},
		{marks: "c.retired d.retired", want: "b"},
		{marks: "b.retired d.retired", want: "c"},
		{marks: "d.retired b_c.rivals", err: archive.ErrFork},
		{marks: "d.retired b_c.rivals b.retired", want: "c"},
		{marks: "d.retired c_new.rivals", err: archive.ErrFork},
		{marks: "a.retired b.retired c.retired d.retired", err: archive.ErrNoPoint},
		{line: "a", want: "c"},
		{line: "d", want: "d"},
		{line: "a", marks: "b_c.rivals", want: "b"},
		{line: "d", marks: "d.retired", err: archive.ErrNoPoint},
		{line: "typo", err: archive.ErrNoPoint},
	} {
		b := &membucket.Bucket{}
		for name, objects := range map[string]string{"a": "1 2-4 5-7", "b": "10 11-12", "c": "20", "d": "30"} {
			put(t, b, name, noon, objects)
		}
		for child, o := range map[string]struct {
			parent string
			rev    kv.Revision
		}{"b": {"a", 7}, "c": {"b", 12}, "d": {"a", 4}} {
			putOrigin(t, b, child, o.parent, o.rev)
		}
		for name := range strings.FieldsSeq(c.marks) {
			b.Write(catalog.MetadataDir+name, catalog.MarkerContent)
		}
		got, err := catalogOf(t, b).SelectBranch(archive.Source{Timeline: c.line, Continuations: true})
		if !errors.Is(err, c.err) || IsEmpty(err) || err == nil && got.Name != c.want {
			t.Errorf("SelectBranch(%q) with markers %q = %+v, %v, want %q, %v and IsEmpty = false",
				c.line, c.marks, got, err, c.want, c.err)
		}
	}
}
