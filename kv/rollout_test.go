package kv_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
	"github.com/replkv/replkv/tuple"
)

func dormant(x kv.Index[user]) kv.Index[user] {
	x.Dormant = true
	return x
}

// checkIndex compares an index with the records, at one revision. It returns errors of the store,
// and reports wrong results.
func checkIndex(ctx context.Context, t *testing.T, table kv.IndexedTable[user], x kv.Index[user], reverse bool) error {
	var rev kv.Revision
	var want, got []string
	type row struct{ value, key string }
	var rows []row
	for e, err := range table.Scan(ctx, kv.All(), kv.ReadAt(&rev)) {
		if err != nil {
			return err
		}
		for _, value := range x.Values(e.Value) {
			rows = append(rows, row{value, e.Key})
		}
	}
	slices.SortFunc(rows, func(a, b row) int { return cmp.Or(cmp.Compare(a.value, b.value), cmp.Compare(a.key, b.key)) })
	for _, r := range slices.Compact(rows) { // a unique value that is doubled has two of these, and only one row
		want = append(want, r.key)
	}
	opts := []kv.ScanOption{kv.AtLeast(rev), kv.AtRevision(rev)}
	if reverse {
		opts = append(opts, kv.Reverse())
		slices.Reverse(want)
	}
	for e, err := range table.Find(ctx, x.Name, kv.All(), opts...) {
		if err != nil {
			return err
		}
		got = append(got, e.Key)
	}
	n, err := table.Count(ctx, x.Name, kv.All(), kv.AtLeast(rev), kv.AtRevision(rev))
	if err == nil && (!slices.Equal(got, want) || int(n) != len(want)) {
		t.Errorf("at revision %d, index %s counts %d and finds\n%q, want\n%q", rev, x.Name, n, got, want)
	}
	return err
}

// TestReleasesSideBySide rolls three replicas forward and back through releases with different
// indexes, while leaders crash.
func TestReleasesSideBySide(t *testing.T) {
	sweep.Heavy(t)
	forSeeds(t, 40, releasesSideBySide)
}

func releasesSideBySide(t *testing.T, seed uint64) {
	// Each release may run beside the next.
	releases := [][]kv.Index[user]{{byAge}, {byTag, dormant(byEmail)}, {byAge, byTag, byEmail}}
	c, rng := replkvtest.NewCluster(t, 3), rand.New(rand.NewPCG(seed, 99))
	var replicas [3]atomic.Pointer[kv.IndexedTable[user]]
	var running [3]int
	start := func(i, release int) {
		table := users(c.DB(i), releases[release]...)
		if running[i] = release; i == 2 {
			table.Store = c.Client()
		}
		for err := table.Build(t.Context()); err != nil; err = table.Build(t.Context()) {
			duplicate, ok := errors.AsType[*kv.UniqueError](err)
			if !ok || release != 2 {
				t.Fatalf("release %d cannot start: %v", release, err)
			}
			_, err = table.Delete(t.Context(), duplicate.Key)
			must(t, err)
		}
		replicas[i].Store(&table)
	}
	for i := range 3 {
		start(i, 0)
	}
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	var written, checked atomic.Int64
	count := func(n *atomic.Int64, err error) {
		switch _, duplicate := errors.AsType[*kv.UniqueError](err); {
		case err == nil:
			n.Add(1)
		case duplicate || errors.Is(err, kv.ErrConflict) || errors.Is(err, kv.ErrLeaseNotFound): // see writeAtRandom
		case kv.HTTPStatus(err) != 503 || errors.Is(err, kv.ErrUnknownIndex) || errors.Is(err, kv.ErrIndexNotReady):
			t.Error(err)
		}
	}
	for i := range 3 {
		rng := rand.New(rand.NewPCG(seed, uint64(i)))
		wg.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(time.Duration(rng.IntN(3)) * 40 * time.Millisecond) {
				table := *replicas[i].Load()
				count(&written, writeAtRandom(ctx, table, rng))
				if x := table.Indexes[rng.IntN(len(table.Indexes))]; !x.Dormant && rng.IntN(2) == 0 {
					count(&checked, checkIndex(ctx, t, table, x, rng.IntN(2) == 0))
				}
			}
		})
	}
	for step, release := range []int{1, 0, 1, 2, 1, 0} {
		if step == 5 { // no replica adds the unique index any more
			must(t, users(c.DB(0)).DropIndex(t.Context(), "email"))
		}
		for _, i := range rng.Perm(3) {
			time.Sleep(time.Duration(100+rng.IntN(400)) * time.Millisecond)
			start(i, release)
			if leader := c.Leader(); rng.IntN(6) == 0 {
				c.Crash(leader)
				c.Restart(leader)
				c.WaitReady()
				start(leader, running[leader])
			}
		}
		time.Sleep(300 * time.Millisecond) // for the calls of the previous release
	}
	stop()
	wg.Wait()
	final := users(c.DB(0), byAge, byTag)
	must(t, final.Build(t.Context()))
	wantProblems(t, final)
	for key := range contents(t, c.DB(0)) {
		if strings.Contains(key, "/marks/") || strings.Contains(key, "/stale/") || strings.Contains(key, "/email") {
			t.Errorf("%q is left", key)
		}
	}
	if written.Load() < 100 || checked.Load() < 30 {
		t.Errorf("only %d writes and %d checks", written.Load(), checked.Load())
	}
}

func TestMarksAreCaughtUpWithoutBuild(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx, current := t.Context(), users(s, byAge)
		must(t, current.Build(ctx))
		load(t, users(s), 100)
		_, next, err := current.Page(ctx, "age", kv.From(tuple.Int(90)), "", 4, kv.Local())
		must(t, err)
		if page, _, err := current.Page(ctx, "age", kv.All(), next, 70, kv.Local()); err != nil || len(page) != 6 || page[0].Key != "94" {
			t.Errorf("among marks: %v, %v", page, err)
		}
		wantProblems(t, current)
		wantKeys(t, current.Find(ctx, "age", kv.Key(tuple.Int(7))), "7")
		if n, err := s.Count(ctx, kv.Prefix("_index/users/marks/")); n != 0 || err != nil {
			t.Errorf("a lookup has left %d marks, %v", n, err)
		}
		must(t, checkIndex(ctx, t, current, byAge, false))
	})
}

// TestUniqueIndexBesideBusyWriter lets a program that does not declare the index write before each
// step of Build.
func TestUniqueIndexBesideBusyWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, db := t.Context(), replkvtest.Open(t)
		old := users(db)
		load(t, old, 3)
		n, refusal := 0, error(nil)
		x := byEmail
		x.Values = func(u user) []string {
			if n++; refusal == nil && n < 100 {
				_, refusal = old.Set(ctx, fmt.Sprint("new", n), user{Email: fmt.Sprint("new", n)})
			}
			return byEmail.Values(u)
		}
		must(t, users(db, x).Build(ctx))
		must(t, checkIndex(ctx, t, users(db, byEmail), byEmail, false))
		refused[kv.Revision](t, kv.ErrUnknownIndex)(old.Set(ctx, "x", user{}))
	})
}

func TestUndecodableRecords(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx, table := t.Context(), users(s, byEmail, byAge)
		load(t, table, 3)
		_, err := s.Set(ctx, "users/1", []byte(`{"Email": "1@", "Age": 1.5}`))
		must(t, err)
		_, err = table.Set(ctx, "x", user{Email: "1@"})
		wantDuplicate(t, err, kv.UniqueError{Index: "email", Value: "1@", Key: "x", Holder: "1"})
		if err := table.Rebuild(ctx); !errors.Is(err, kv.ErrUndecodable) {
			t.Errorf("Rebuild: %v", err)
		}
		for index, entries := range map[string]func(func(kv.Entry[user], error) bool){"": table.Scan(ctx, kv.All()), "age": table.Find(ctx, "age", kv.All())} {
			got := ""
			for e, err := range entries {
				got += fmt.Sprint(e.Key, errors.Is(err, kv.ErrUndecodable), " ")
			}
			first, next, err := table.Page(ctx, index, kv.All(), "", 2)
			second, end, err2 := table.Page(ctx, index, kv.All(), next, 2)
			if got != "0false 1true 2false " || len(first) != 1 || !errors.Is(err, kv.ErrUndecodable) || len(second) != 1 || end != "" || err2 != nil {
				t.Errorf("index %q yields %q, and has the pages %v, %v and %v, %v", index, got, first, err, second, err2)
			}
		}
	})
}

func TestEveryRecordCanBeDeleted(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		first := kv.Index[user]{Name: "first", Values: func(u user) []string { return []string{u.Tags[0]} }}
		ctx, table := t.Context(), users(s, byEmail, byTag, first)
		must(t, table.Build(ctx))
		many := make([]string, 20_000)
		for i := range many {
			many[i] = fmt.Sprint(i)
		}
		for key, u := range map[string]user{"panics": {}, "long": {Email: strings.Repeat("a", 70_000), Tags: []string{"a"}}, "many": {Tags: many}} {
			put(t, kv.Table[user]{Store: s, Prefix: "users/"}, key, u)
			if res, err := table.Delete(ctx, key); res.Deleted != 1 || err != nil {
				t.Errorf("Delete(%s) = %+v, %v, want 1 deleted", key, res, err)
			}
		}
	})
}

func TestFindDoesNotSeeItsLoop(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		table := users(s, byAge)
		load(t, table, 100)
		_, err := s.Update(t.Context(), func(tx *kv.Tx) error {
			in, visits := table.In(tx), 0
			must(t, in.Set("earlier", user{Age: 80}))
			for e, err := range in.Find("age", kv.All().Before(tuple.Int(200))) {
				e.Value.Age += 10
				visits++
				must(t, errors.Join(err, in.Set(e.Key, e.Value)))
			}
			if visits != 101 {
				t.Errorf("%d visits", visits)
			}
			return nil
		})
		must(t, err)
	})
}

// TestAwkwardRecordsFromOtherRelease has a program without the index write what the index cannot
// take as it is.
func TestAwkwardRecordsFromOtherRelease(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx := t.Context()
		old := users(s)
		current := users(s, byTag)
		large := strings.Repeat("x", 600<<10)
		put(t, current, "large", user{Email: large, Tags: []string{"before"}})
		put(t, old, "large", user{Email: large, Tags: []string{"after"}})
		put(t, old, "long", user{Tags: []string{large[:20_000]}})
		must(t, current.Build(ctx))
		must(t, checkIndex(ctx, t, current, byTag, false))
		_, err := old.Delete(ctx, "long")
		must(t, errors.Join(err, current.Build(ctx)))
		if n, err := s.Count(ctx, kv.Prefix("_index/users/")); n != 3 || err != nil { // the list, the state and one row
			t.Errorf("%d keys, %v", n, err)
		}

		put(t, current, "later", user{Tags: []string{"after"}})
		_, err = kv.IndexedTable[int]{Store: s, Prefix: "users/"}.Set(ctx, "large", 7)
		must(t, errors.Join(err, current.Build(ctx)))
		wantKeys(t, current.Find(ctx, "tag", kv.All()), "later")
	})
}

func TestLookupInUpdateAmongManyMarks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.NewCluster(t, 1, replkvtest.WithConfig(func(_ int, c *replkv.Config) { c.MaxTxnOps = 50 })).DB(0)
		must(t, users(db, byAge).Build(t.Context()))
		load(t, users(db), 60)
		_, err := db.Update(t.Context(), func(tx *kv.Tx) error {
			must(t, users(db).In(tx).Set("8", user{Age: 7}))
			wantKeys(t, users(db, byAge).In(tx).Find("age", kv.Key(tuple.Int(7))), "7 8")
			return nil
		})
		must(t, err)
	})
}
