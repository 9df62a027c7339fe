package kv_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
	"github.com/replkv/replkv/tuple"
)

// afterDeploy fills a table whose index byAge lags by one write, and has done so for long enough
// that lookups sweep it.
func afterDeploy(t *testing.T, s kv.KV, records int) {
	load(t, users(s, byAge), records)
	put(t, users(s), "1", user{Age: -1})
	var others sync.WaitGroup
	for i := range 1000 {
		others.Go(func() { s.Set(t.Context(), fmt.Sprint("other/", i), nil) })
	}
	others.Wait()
}

func TestLookupsWithShortDeadlinesMakeAnIndexReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const roundTrip = 10 * time.Millisecond
		c := replkvtest.NewCluster(t, 3)
		c.Lead(0)
		afterDeploy(t, c.DB(0), 200)
		for _, follower := range []int{1, 2} {
			c.Delay(0, follower, roundTrip/2)
			c.Delay(follower, 0, roundTrip/2)
		}
		for lookups := 0; !isReady(t, c.DB(0)); lookups++ {
			if lookups == 2000 {
				t.Fatal("the index still lags")
			}
			ctx, cancel := context.WithTimeout(t.Context(), 5*roundTrip)
			_, err := users(c.DB(0), byAge).Lookup(ctx, "age", tuple.Int(7))
			if err != nil || ctx.Err() != nil {
				t.Errorf("lookup %d has returned %v, and its context %v, want nil", lookups, err, ctx.Err())
			}
			cancel()
		}
		must(t, checkIndex(t.Context(), t, users(c.DB(0), byAge), byAge, false))
	})
}

// TestLookupAnswersFirstAndSweepsLittle counts the records that each lookup decodes before and
// after its answer.
func TestLookupAnswersFirstAndSweepsLittle(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		afterDeploy(t, s, 1500)
		decoded := 0
		counting := byAge
		counting.Values = func(u user) []string {
			decoded++
			return byAge.Values(u)
		}
		for lookups := 0; !isReady(t, s); lookups++ {
			if lookups == 2000 {
				t.Fatal("the index still lags")
			}
			decoded = 0
			for _, err := range users(s, counting).Find(t.Context(), "age", kv.Key(tuple.Int(7))) {
				if decoded > 2 || err != nil {
					t.Fatalf("the answer comes after %d records, want at most 2: %v", decoded, err)
				}
			}
			if decoded > 400 {
				t.Fatalf("one lookup has read %d of 1500 records, want at most 400", decoded)
			}
		}
	})
}

func TestLookupSurvivesAPanicOfItsSweep(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		afterDeploy(t, s, 10)
		panicked := false
		fragile := byAge
		fragile.Values = func(u user) []string {
			if u.Age == 3 {
				panicked = true
				panic("an unrelated record")
			}
			return byAge.Values(u)
		}
		for lookups := 0; !panicked; lookups++ {
			if lookups == 2000 {
				t.Fatal("no lookup has swept")
			}
			wantKeys(t, users(s, fragile).Find(t.Context(), "age", kv.Key(tuple.Int(7))), "7")
		}
	})
}

func TestConcurrentLookupsTakeOneStep(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		must(t, users(s, byAge).Build(t.Context()))
		load(t, users(s), 40)
		var commits atomic.Int32
		slow := intercepted{s, func(ctx context.Context, txn kv.Txn) (kv.TxnResult, error) {
			commits.Add(1)
			time.Sleep(100 * time.Millisecond)
			return s.Txn(ctx, txn)
		}}
		var lookups sync.WaitGroup
		for range 20 {
			lookups.Go(func() { wantKeys(t, users(slow, byAge).Find(t.Context(), "age", kv.Key(tuple.Int(7))), "7") })
		}
		lookups.Wait()
		if n := commits.Load(); n != 1 {
			t.Errorf("20 lookups have committed %d times, want once", n)
		}
	})
}

// TestRareLookupsKeepUpWithAWriter lets a release without the index change half of the records
// between two lookups.
func TestRareLookupsKeepUpWithAWriter(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		const records = 1600
		ctx, db := t.Context(), replkvtest.Open(t)
		load(t, users(db, byAge), records)
		for round := range 16 {
			w := users(db).BulkWriter(ctx)
			for i := round % 2; i < records; i += 2 {
				must(t, w.Set(fmt.Sprint(i), user{Age: i*100 + round}))
			}
			must(t, w.Flush())
			must(t, errOnly(users(db, byAge).Count(ctx, "age", kv.Key(""))))
		}
		if rows, err := db.Count(ctx, kv.Prefix("_index/users/rows/")); rows > 3*records || err != nil {
			t.Errorf("%d records have %d rows, want at most three each: %v", records, rows, err)
		}
	})
}

func TestLaterBuildsOfARolloutReadLittle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const records = 1000
		ctx := t.Context()
		db := replkvtest.Open(t)
		load(t, users(db), records)
		table := users(db, byAge)
		must(t, table.Build(ctx))
		for replica := range 3 {
			put(t, users(db), fmt.Sprint(replica), user{Age: -1})
			before := db.Metrics().Reads
			must(t, table.Build(ctx))
			if n := db.Metrics().Reads - before; n > 50 {
				t.Errorf("Build took %d reads after one write of the old release, want at most 50", n)
			}
			if !isReady(t, db) {
				t.Error("the index lags after Build")
			}
		}
		if n, err := table.Count(ctx, "age", kv.All(), kv.Local()); n != records {
			t.Errorf("Count returned %d and %v, want %d", n, err, records)
		}
		wantProblems(t, table)
		must(t, table.Rebuild(ctx))
		if !isReady(t, db) {
			t.Error("the index lags after Rebuild")
		}
	})
}
