package kv_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
	"github.com/replkv/replkv/tuple"
)

func TestInsertsWithoutAListMayFillATransaction(t *testing.T) {
	const records = 5
	const steps = 2 * (1 + 2*records) // for each of two tables: the list, and two for each record
	synctest.Test(t, func(t *testing.T) {
		limit := replkvtest.WithConfig(func(_ int, c *replkv.Config) { c.MaxTxnOps = steps })
		c := replkvtest.NewCluster(t, 1, limit)
		for name, s := range map[string]kv.KV{"DB": c.DB(0), "client": c.Client(0)} {
			s = kv.Sub(s, name+"/")
			tenants := []kv.KV{kv.Sub(s, "a/"), kv.Sub(s, "b/")}
			for _, tenant := range tenants {
				put(t, kv.Table[user]{Store: tenant, Prefix: "users/"}, "plain", user{})
			}
			insert := func(prefix string, n int) error {
				return errOnly(s.Update(t.Context(), func(tx *kv.Tx) (err error) {
					for i := 0; i < n && err == nil; i++ {
						err = users(tenants[i%2], byAge).In(tx).Set(fmt.Sprint(prefix, i), user{})
					}
					return err
				}))
			}
			for _, round := range []string{"first", "second"} {
				if err := insert(round, 2*records); err != nil {
					t.Errorf("%s: the %s full transaction returned %v, want nil", name, round, err)
				}
			}
			if err := insert("third", 2*records+1); !errors.Is(err, kv.ErrTooLarge) {
				t.Errorf("%s: one more record returned %v, want ErrTooLarge", name, err)
			}
			if n := len(contents(t, kv.Sub(s, "a/users/"))); n != 1+2*records {
				t.Errorf("%s: the table has %d records, want %d", name, n, 1+2*records)
			}
		}
	})
}

// A program of v0.6.0 makes the indexes of an empty table ready only if it finds no list.
func TestInsertWithoutAListStoresNone(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		put(t, kv.Table[user]{Store: s, Prefix: "users/"}, "plain", user{})
		put(t, users(s, byEmail), "ann", user{})
		if list, err := s.Get(t.Context(), "_index/users/list"); !errors.Is(err, kv.ErrNotFound) {
			t.Errorf("the list is %s, %v; want ErrNotFound", list.Value, err)
		}
	})
}

func TestLaterInsertWithoutAListNoticesResetAndBuild(t *testing.T) {
	for name, change := range map[string]func(*testing.T, kv.KV){
		"reset": func(t *testing.T, s kv.KV) { must(t, errOnly(kv.ClearRange(t.Context(), s, kv.All()))) },
		"Build": func(t *testing.T, s kv.KV) { must(t, users(s, byAge).Build(t.Context())) },
	} {
		t.Run(name, func(t *testing.T) {
			onBoth(t, func(t *testing.T, s kv.KV) {
				s = kv.Sub(s, "tenant/")
				put(t, kv.Table[user]{Store: s, Prefix: "users/"}, "plain", user{})
				put(t, users(s, byAge), "first", user{})
				racing := beforeCommits{s, sync.OnceFunc(func() { change(t, s) })}
				put(t, users(racing, byAge), "ann", user{Age: 30})
				wantKeys(t, users(s, byAge).Find(t.Context(), "age", kv.Key(tuple.Int(30))), "ann")
			})
		})
	}
}

// writesOnlyRecords allows everything below users/, and reads in one more range.
func writesOnlyRecords(readable kv.Range) func(context.Context, kv.Access) error {
	return func(_ context.Context, a kv.Access) error {
		for _, r := range a.Ranges {
			if !kv.Prefix("users/").Covers(r) && !(a.Kind == kv.AccessRead && readable.Covers(r)) {
				return fmt.Errorf("may not %v %v", a.Kind, r)
			}
		}
		return nil
	}
}

func TestInsertWithoutAListNeedsNoRightToThePlaceholder(t *testing.T) {
	for name, readable := range map[string]kv.Range{
		"reads IndexPrefix": kv.Prefix("_index/users/"),
		"reads the list":    kv.Key("_index/users/list"),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const records = 200
				ctx := t.Context()
				db := replkvtest.Open(t)
				c := clientWithRights(t, db, writesOnlyRecords(readable))
				put(t, kv.Table[user]{Store: db, Prefix: "users/"}, "plain", user{})
				before := put(t, users(c, byEmail), "first", user{})
				w := users(c, byEmail).BulkWriter(ctx)
				for i := range records {
					must(t, w.Set(fmt.Sprint(i), user{}))
				}
				must(t, w.Flush())
				revisions := put(t, users(c, byEmail), "last", user{}) - before
				if name == "reads IndexPrefix" && revisions > records/2 {
					t.Errorf("%d records took %d revisions, want them in batches", records, revisions)
				}
				if n := len(contents(t, db)); n != records+3 {
					t.Errorf("the store has %d keys, want %d", n, records+3)
				}

				// The first record after a reset needs the list, which this caller may not write.
				reset := sync.OnceFunc(func() { must(t, errOnly(kv.ClearRange(ctx, db, kv.All()))) })
				_, err := users(beforeCommits{c, reset}, byEmail).Set(ctx, "ann", user{})
				if !errors.Is(err, kv.ErrPermissionDenied) {
					t.Errorf("an insert beside a reset returned %v, want ErrPermissionDenied", err)
				}
			})
		})
	}
}
