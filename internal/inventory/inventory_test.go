package inventory

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
)

const (
	someID     = "0123456789ABCDEFGHIJKLMNOZ"
	someWorker = "0123456789abcdef"
	someStamp  = "20270101T120000.000000000"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fill writes n keys. format has one verb, for a number.
func fill(t *testing.T, s kv.KV, format string, n int) {
	t.Helper()
	w := kv.NewBulkWriter(t.Context(), s)
	for i := range n {
		must(t, w.Set(fmt.Sprintf(format, i), nil))
	}
	must(t, w.Flush())
}

func addJob(t *testing.T, s kv.Store, prefix string) {
	t.Helper()
	_, err := queue.Queue[int]{Store: s, Prefix: prefix}.Enqueue(t.Context(), 0)
	must(t, err)
}

func addTable(t *testing.T, s kv.KV, prefix string, names ...string) {
	t.Helper()
	table := kv.IndexedTable[string]{Store: s, Prefix: prefix}
	for _, name := range names {
		table.Indexes = append(table.Indexes, kv.Index[string]{Name: name, Values: strings.Fields})
	}
	must(t, table.Build(t.Context()))
}

func namesOf(found Result) (names []string) {
	for _, q := range found.Queues {
		names = append(names, q.Prefix)
	}
	for _, x := range found.Indexes {
		names = append(names, x.Table+" "+x.Name)
	}
	return names
}

// slowStore takes a millisecond for each key of a scan, and an hour to count below slowPrefix.
type slowStore struct {
	kv.Store
	slowPrefix string
	keys       int // that scans have yielded
}

func (s *slowStore) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	return func(yield func(kv.Item, error) bool) {
		for item, err := range s.Store.Scan(ctx, r, opts...) {
			s.keys++
			if s.keys%100 == 0 {
				time.Sleep(100 * time.Millisecond)
			}
			if !yield(item, err) {
				return
			}
		}
	}
}

func (s *slowStore) Count(ctx context.Context, r kv.Range, opts ...kv.ReadOption) (int64, error) {
	if s.slowPrefix != "" && kv.Prefix(s.slowPrefix).Covers(r) {
		select {
		case <-time.After(time.Hour):
		case <-ctx.Done():
		}
	}
	return s.Store.Count(ctx, r, opts...)
}

func TestSplitQueueKey(t *testing.T) {
	for rest, want := range map[string]string{
		"dead/" + someID:                              deadKeys,
		"values/" + someID:                            valueKeys,
		"moved/" + someID:                             hintKeys,
		"workers/" + someWorker:                       workerKeys,
		"running/" + someWorker + "/" + someID:        runningKeys,
		"waiting/ready/" + someStamp + "/" + someID:   readyKeys,
		"waiting/delayed/" + someStamp + "/" + someID: delayedKeys,
		"waiting/other/" + someStamp + "/" + someID:   "",
		"running/" + someID:                           "",
		"dead/" + someID + "0":                        "",
		"dead/" + someID[1:]:                          "",
		"dead/" + strings.ToLower(someID):             "",
		"sessions/" + someWorker:                      "",
		"turns/G0" + someID[2:]:                       TurnKeys,
		"turns/" + someID:                             "",
		"paused/20270108120000":                       "",
		"paused/":                                     PausedKeys,
		"paused/G0" + someID[2:groupLength]:           PausedKeys,
		"paused/video":                                "",
		"waiting/delayed/~G0" + someID[2:groupLength] + "/-/-/" + someStamp + "/G0" + someID[2:]: LineKeys,
		someID: "",
	} {
		for _, queue := range []string{"", "q", "values/\xff/", "hosts/0123456789ab"} {
			prefix, kind := SplitQueueKey(queue + rest)
			if kind != want || (kind != "" && prefix != queue) {
				t.Errorf("SplitQueueKey(%q) = %q, %q; want %q, %q", queue+rest, prefix, kind, queue, want)
			}
			if got := OfQueue(queue + rest); got != (want != "") {
				t.Errorf("OfQueue(%q) = %v, want %v", queue+rest, got, !got)
			}
		}
	}
}

func TestWalkVisitsEachKeyOnce(t *testing.T) {
	db := replkvtest.Open(t)
	for format, n := range map[string]int{
		"a/b/c/d/%04d": 5100, "a/b/e:%d": 10, "a%d": 1000, "b/%d": 1000, "\xff/%d": 1100, "\xff\xff%d": 2100,
	} {
		fill(t, db, format, n)
	}
	for _, prefix := range []string{"", "a/", "\xff"} {
		var got, want []string
		for item, err := range db.Scan(t.Context(), kv.Prefix(prefix)) {
			must(t, err)
			want = append(want, item.Key)
		}
		must(t, walkTopFirst(t.Context(), replkvtest.Client(t, db), []string{prefix}, func(batch []kv.Item) (string, error) {
			for _, item := range batch {
				got = append(got, item.Key)
			}
			return "", nil
		}))
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("the walk of %q has visited %d keys, want each of the %d keys once", prefix, len(got), len(want))
		}
	}
}

func TestSearchBeginsWithTopFolders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		addTable(t, db, "users/", "email", "team")
		fill(t, db, "_index/users/rows/team/%d", 6000)
		fill(t, db, "a%d/meta", 6000) // many top folders
		fill(t, db, "maps/%d", 6000)
		fill(t, db, "large/values/%026d", 6000)
		addJob(t, db, "large/")
		addJob(t, db, "maps/deep/")
		addJob(t, db, "messages/")
		fill(t, db, "old/moved/%026d", 3)

		search := Search{Queues: true, Indexes: true}
		ctx, cancel := context.WithTimeout(t.Context(), 5500*time.Millisecond)
		defer cancel()
		found, err := search.Run(ctx, &slowStore{Store: db, slowPrefix: "large/"})
		want := []Queue{{Prefix: "large/"}, {Prefix: "messages/", Ready: 1, Counted: true}}
		if !reflect.DeepEqual(found.Queues, want) || len(found.Indexes) != 2 || found.Complete || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a search that timed out has returned %+v, %v; want %+v, two indexes, and an incomplete result", found, err, want)
		}

		found, err = search.Run(t.Context(), db)
		all := []string{"large/", "maps/deep/", "messages/", "users/ email", "users/ team"}
		if !slices.Equal(namesOf(found), all) || !found.Complete || err != nil {
			t.Errorf("a search without a deadline has returned %+v, %v; want %q, and a complete result", found, err, all)
		}

		for skipped, search := range map[string]Search{"jobs": {Queues: true}, "index rows": {Indexes: true}} {
			s := &slowStore{Store: db}
			_, err := search.Run(t.Context(), s)
			must(t, err)
			if s.keys > 21_000 {
				t.Errorf("the search has read %d keys, want at most 21,000 of 24,000, without most %s", s.keys, skipped)
			}
		}
	})
}

// TestSearchLooksBelowOtherLayers checks that the result does not depend on how many jobs, hints or
// index rows precede a queue or a table.
func TestSearchLooksBelowOtherLayers(t *testing.T) {
	db := replkvtest.Open(t)
	addJob(t, db, "q/")
	fill(t, db, "q/moved/W%025d", 5000)
	addJob(t, db, "q/moved/Warehouse/")
	fill(t, db, "q/values/R%025d", 5000)
	addTable(t, kv.Sub(db, "q/values/Reports/"), "t/", "inner")
	addTable(t, db, "t/", "outer")
	fill(t, db, "_index/t/rows/outer/%d", 5000)
	addJob(t, db, "_index/t/rows/repairs/")

	queues := []string{"_index/t/rows/repairs/", "q/", "q/moved/Warehouse/"}
	indexes := []string{"t/ outer", "q/values/Reports/t/ inner"}
	for _, c := range []struct {
		search Search
		want   []string
	}{
		{Search{Queues: true}, queues},
		{Search{Indexes: true}, indexes},
		{Search{Queues: true, Indexes: true}, slices.Concat(queues, indexes)},
	} {
		found, err := c.search.Run(t.Context(), db)
		if got := namesOf(found); !slices.Equal(got, c.want) || err != nil {
			t.Errorf("%+v has found %q, %v; want %q", c.search, got, err, c.want)
		}
	}
}

func TestIndexesAreCompleteAndInOrder(t *testing.T) {
	db := replkvtest.Open(t)
	fill(t, db, "A/a/values/%026d", 1500) // an application's own keys, which look like those of jobs
	addTable(t, kv.Sub(db, "A/a/values/0Z/"), "t/", "postponed")
	addTable(t, kv.Sub(db, "A/b/"), "t/", "early")
	addTable(t, db, "A/t/", "outside")
	var progress []string
	search := Search{Prefix: "A/", Indexes: true, Progress: func(names []string) { progress = names }}
	found, err := search.Run(t.Context(), db)
	want := []string{"A/t/ outside", "A/a/values/0Z/t/ postponed", "A/b/t/ early"}
	if got := namesOf(found); !slices.Equal(got, want) || err != nil {
		t.Errorf("the indexes are %q, %v; want %q", got, err, want)
	}
	if len(progress) != len(want) {
		t.Errorf("the last progress report has %q, want all of %q", progress, want)
	}
}

// TestTableNamedRows checks that the search skips only the rows of the listed indexes. The list of
// the table "sheets/rows/" is in the folder that holds the index rows of the table "sheets/".
func TestTableNamedRows(t *testing.T) {
	db := replkvtest.Open(t)
	addTable(t, db, "sheets/", "author")
	fill(t, db, "_index/sheets/rows/author/%d", 2500)
	addTable(t, db, "sheets/meta/", "tag")
	addTable(t, db, "sheets/rows/", "number")
	found, err := Search{Indexes: true}.Run(t.Context(), db)
	want := []string{"sheets/ author", "sheets/meta/ tag", "sheets/rows/ number"}
	if got := namesOf(found); !slices.Equal(got, want) || err != nil {
		t.Errorf("the indexes are %q, %v; want %q", got, err, want)
	}
}
