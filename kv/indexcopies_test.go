package kv_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

const ageFlag = "_index/users/stale/age/"

func errOnly[T any](_ T, err error) error { return err }

func wantNoValueWith(t *testing.T, s kv.KV, text string) {
	t.Helper()
	for item, err := range s.Scan(t.Context(), kv.All()) {
		must(t, err)
		if strings.Contains(string(item.Value), text) {
			t.Errorf("key %q has %q", item.Key, text)
		}
	}
}

func isReady(t *testing.T, s kv.KV) bool {
	list, err := s.Get(t.Context(), "_index/users/list")
	must(t, err)
	return !strings.Contains(string(list.Value), `"ready":false`)
}

// wantCleanIndex checks that Build leaves the index "age" ready, and with exactly the rows of the
// records.
func wantCleanIndex(t *testing.T, s kv.KV) {
	t.Helper()
	table := users(s, byAge)
	must(t, checkIndex(t.Context(), t, table, byAge, false))
	must(t, table.Build(t.Context()))
	must(t, checkIndex(t.Context(), t, table, byAge, false))
	wantProblems(t, table)
	if !isReady(t, s) {
		t.Error("the index still lags")
	}
}

// plantCopy leaves a record with a mark and a stale copy, as v0.5.0 does.
func plantCopy(t *testing.T, s kv.KV, key string) {
	put(t, users(s, byAge), key, user{Email: "private", Age: 1})
	old, err := s.Get(t.Context(), "users/"+key)
	must(t, err)
	put(t, users(s), key, user{Age: 2})
	must(t, errOnly(s.Set(t.Context(), ageFlag+key, old.Value)))
	must(t, errOnly(s.Delete(t.Context(), ageFlag)))
}

func TestWritesLeaveNoCopy(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		for _, key := range []string{"changed", "deleted"} {
			put(t, users(s, byAge), key, user{Email: "private", Age: 1})
		}
		put(t, users(s), "changed", user{})
		must(t, errOnly(users(s).Delete(t.Context(), "deleted")))
		wantNoValueWith(t, s, "private")
		wantCleanIndex(t, s)
	})
}

func TestExistingCopiesAreRemoved(t *testing.T) {
	type table = kv.IndexedTable[user]
	for name, call := range map[string]func(table, context.Context) error{
		"Build":  table.Build,
		"Clear":  table.Clear,
		"Set":    func(u table, ctx context.Context) error { return errOnly(u.Set(ctx, "a/", user{})) },
		"Delete": func(u table, ctx context.Context) error { return errOnly(u.Delete(ctx, "a/")) },
	} {
		for _, declared := range [][]kv.Index[user]{nil, {byAge}} {
			t.Run(fmt.Sprint(name, len(declared)), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s := kv.Sub(replkvtest.Open(t), "tenant/")
					plantCopy(t, s, "a/")
					must(t, call(users(s, declared...), t.Context()))
					wantNoValueWith(t, s, "private")
					wantCleanIndex(t, s)
				})
			})
		}
	}
}

func TestBuildRemovesTheCopyOfABusyRecord(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		plantCopy(t, s, "0")
		busy := &outrun{KV: s, t: t, write: func(n int) { // v0.5.0 leaves the copy alone
			put(t, kv.Table[user]{Store: s, Prefix: "users/"}, "0", user{Age: n})
		}}
		must(t, users(busy, byAge).Build(t.Context()))
		wantNoValueWith(t, s, "private")
		wantCleanIndex(t, s)
	})
}

// TestSweepPassesAMarkedRecord deletes a record whose row was still right when the sweep came by.
func TestSweepPassesAMarkedRecord(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		put(t, users(s, byAge), "0", user{})
		put(t, users(s), "0", user{})
		marking := scanAnnouncer{s, func(r kv.Range) {
			if r.Contains(ageFlag + "0") {
				put(t, users(s), "0", user{})
			}
		}}
		must(t, users(marking, byAge).Build(t.Context()))
		wantKeys(t, users(s, byAge).Find(t.Context(), "age", kv.All()), "0")
		must(t, errOnly(users(s).Delete(t.Context(), "0")))
		wantCleanIndex(t, s)
	})
}

func TestCopiesAreRemovedAboveTheQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		db := replkvtest.NewCluster(t, 1, replkvtest.WithConfig(func(_ int, c *replkv.Config) { c.QuotaBytes = 1 << 20 })).DB(0)
		plantCopy(t, db, "0")
		plantCopy(t, db, "1")
		var err error
		for filler := make([]byte, 256<<10); err == nil; time.Sleep(time.Second) {
			rand.Read(filler)
			_, err = db.Set(ctx, rand.Text(), filler)
		}
		if !errors.Is(err, kv.ErrQuota) {
			t.Fatal(err)
		}
		must(t, users(db).Build(ctx))
		wantNoValueWith(t, db, "private")
		must(t, errOnly(users(db).Delete(ctx, "0")))
	})
}

func TestLookupsSweepWithoutBuild(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		const records = 200
		ctx, db := t.Context(), replkvtest.Open(t)
		table := users(db, byAge)
		load(t, table, records)
		for n := range 1100 {
			put(t, users(db), fmt.Sprint(n%records), user{Age: 1000 + n})
			if n%40 == 0 {
				must(t, errOnly(table.Count(ctx, "age", kv.Key(""))))
			}
		}
		if rows, err := db.Count(ctx, kv.Prefix("_index/users/rows/")); rows > 2*records || err != nil {
			t.Errorf("%d records have %d rows: %v", records, rows, err)
		}
		for lookups := 0; !isReady(t, db); lookups++ {
			if lookups == 5000 {
				t.Fatal("the index still lags")
			}
			must(t, errOnly(table.Count(ctx, "age", kv.Key(""))))
		}
		must(t, checkIndex(ctx, t, table, byAge, false))
		if n, err := db.Count(ctx, kv.Prefix("_index/")); n != records+2 || err != nil { // with the list and the state
			t.Errorf("%d keys: %v", n, err)
		}
	})
}
