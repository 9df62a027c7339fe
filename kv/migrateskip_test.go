package kv_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/kv"
)

func asItIs(u user) user { return u }

// writtenAfter returns the keys of the users that have been written after rev.
func writtenAfter(t *testing.T, s kv.KV, rev kv.Revision) string {
	t.Helper()
	var keys []string
	for e, err := range users(s).Scan(t.Context(), kv.All()) {
		must(t, err)
		if e.ModRevision > rev {
			keys = append(keys, e.Key)
		}
	}
	return strings.Join(keys, " ")
}

func TestMigrateSkipsUnchangedRecords(t *testing.T) {
	const records = 257 // the last batch has a single record
	onBothWithDB(t, func(t *testing.T, db *replkv.DB, s kv.KV) {
		ctx := t.Context()
		s = kv.Sub(s, strings.Repeat("long/", 10))
		table := users(s, byEmail, byAge)
		load(t, table, records, kv.TTL(time.Hour))
		before := db.Status()
		must(t, kv.Table[user]{Store: s, Prefix: "users/"}.Migrate(ctx, "1", asItIs))
		must(t, table.Migrate(ctx, "2", asItIs))
		if each := (db.Status().LogBytes - before.LogBytes) / (2 * records); each > 40 {
			t.Errorf("an unchanged record takes %d bytes of log", each)
		}
		must(t, table.MigrateByKey(ctx, "3", func(key string, u user) (user, error) {
			if key == "17" || key == "99" {
				u.Email = "new" + key
			}
			return u, nil
		}))
		if got := writtenAfter(t, s, before.Revision); got != "17 99" {
			t.Errorf("the records %q have been written, want 17 and 99", got)
		}
		wantKeys(t, table.Find(ctx, "email", kv.Prefix("new")), "17 99")
		wantProblems(t, table)
	})
}

func TestMigrateRepairsUnchangedRecords(t *testing.T) {
	for name, declared := range map[string][]kv.Index[user]{
		"declared":   {byEmail, byTag},
		"undeclared": {byEmail},
	} {
		t.Run(name, func(t *testing.T) {
			onBoth(t, func(t *testing.T, s kv.KV) {
				ctx := t.Context()
				table := users(s, byEmail, byTag)
				load(t, table, 3)
				bypass := kv.Table[user]{Store: s, Prefix: "users/"}
				put(t, bypass, "1", user{Email: "1@", Age: 1}, kv.TTL(time.Minute)) // its row lacks the lease
				rev := put(t, bypass, "new", user{Tags: []string{"tag"}})

				must(t, users(s, declared...).Migrate(ctx, "progress", asItIs))
				if got := writtenAfter(t, s, rev); name == "declared" && got != "1 new" {
					t.Errorf("the records %q have been written, want 1 and new", got)
				}
				wantKeys(t, table.Find(ctx, "tag", kv.All()), "new")
				time.Sleep(2 * time.Minute)
				must(t, table.Build(ctx))
				wantProblems(t, table)
			})
		})
	}
}

func TestMigrateIndexesUnchangedMarkedRecords(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		table := users(s, byEmail, byTag)
		load(t, table, 3)
		put(t, users(s, byEmail), "1", user{Email: "1@", Age: 1}) // has all its rows, and a mark
		must(t, table.Migrate(t.Context(), "progress", asItIs))
		if n, err := s.Count(t.Context(), kv.Prefix("_index/users/marks/")); n != 0 || err != nil {
			t.Errorf("%d marks are left: %v", n, err)
		}
	})
}

func TestMigrateStopsAtAnUnchangedDuplicate(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		table := users(s, byEmail)
		load(t, table, 3)
		put(t, kv.Table[user]{Store: s, Prefix: "users/"}, "twin", user{Email: "1@"})
		if err := table.Migrate(t.Context(), "progress", asItIs); !errors.As(err, new(*kv.UniqueError)) {
			t.Errorf("got %v, want a UniqueError", err)
		}
	})
}

// TestMigrateByKeyStopsAtAnError fails only once, and also with errors after which Migrate retries its own calls.
func TestMigrateByKeyStopsAtAnError(t *testing.T) {
	for _, failure := range []error{errors.New("not yet"), kv.ErrConflict, kv.ErrTooLarge, kv.ErrCompacted} {
		for _, bad := range []string{"0", "50", "9"} { // the last is alone in its batch
			t.Run(fmt.Sprint(failure, bad), func(t *testing.T) {
				onBoth(t, func(t *testing.T, s kv.KV) {
					table := users(s, byEmail, byTag)
					load(t, table, 65)
					failed := false
					change := func(key string, u user) (user, error) {
						if key == bad && !failed {
							failed = true
							return user{}, failure
						}
						return tagged(u), nil
					}
					err := table.MigrateByKey(t.Context(), "progress", change)
					if !errors.Is(err, failure) || !strings.Contains(err.Error(), fmt.Sprintf("record %q", bad)) {
						t.Errorf("got %v, want the function's error and its key", err)
					}
					must(t, table.MigrateByKey(t.Context(), "progress", change))
					wantTaggedOnce(t, s)
					wantProblems(t, table)
				})
			})
		}
	}
}
