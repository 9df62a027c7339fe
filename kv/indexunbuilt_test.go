package kv_test

import (
	"context"
	"errors"
	"maps"
	"testing"
	"time"

	"github.com/replkv/replkv/kv"
)

// writesOf returns each way to store a record under the key "bob", which must exist.
func writesOf(ctx context.Context, table kv.IndexedTable[user]) map[string]func(user) error {
	return map[string]func(user) error{
		"Set":          func(u user) error { return errOnly(table.Set(ctx, "bob", u)) },
		"Set with TTL": func(u user) error { return errOnly(table.Set(ctx, "bob", u, kv.TTL(time.Hour))) },
		"In": func(u user) error {
			return errOnly(table.Store.Update(ctx, func(tx *kv.Tx) error { return table.In(tx).Set("bob", u) }))
		},
		"BulkWriter": func(u user) error {
			w := table.BulkWriter(ctx)
			return errors.Join(w.Set("bob", u), w.Flush())
		},
		"Migrate": func(u user) error {
			return table.Migrate(ctx, "progress", func(user) user { return u })
		},
	}
}

func TestUnbuiltUniqueIndexRefusesNewValues(t *testing.T) {
	for name, prepare := range map[string]func(*testing.T, kv.KV){
		"never built": func(*testing.T, kv.KV) {},
		"built without Unique": func(t *testing.T, s kv.KV) {
			must(t, users(s, kv.Index[user]{Name: byEmail.Name, Values: byEmail.Values}).Build(t.Context()))
		},
		"Build was interrupted": func(t *testing.T, s kv.KV) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			interrupting := byEmail
			interrupting.Values = func(user) []string { cancel(); return nil }
			if err := users(s, interrupting).Build(ctx); !errors.Is(err, context.Canceled) {
				t.Fatalf("Build = %v, want context.Canceled", err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			onBoth(t, func(t *testing.T, s kv.KV) {
				put(t, users(s), "ann", user{Email: "ann@"})
				put(t, users(s), "bob", user{Email: "bob@"})
				prepare(t, s)
				before := contents(t, kv.Sub(s, "users/"))
				for way, write := range writesOf(t.Context(), users(s, byEmail)) {
					if err := write(user{Email: "ann@"}); !errors.Is(err, kv.ErrIndexNotReady) {
						t.Errorf("%s of a duplicate returns %v, want ErrIndexNotReady", way, err)
					}
				}
				if after := contents(t, kv.Sub(s, "users/")); !maps.Equal(before, after) {
					t.Errorf("the records have changed from %q to %q", before, after)
				}
			})
		})
	}
}

func TestUnbuiltUniqueIndexAllowsRepairs(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx, table := t.Context(), users(s, byEmail)
		put(t, users(s), "bob", user{Email: "a@ b@"})
		for way, write := range writesOf(ctx, table) {
			if err := write(user{Email: "b@", Age: 1}); err != nil {
				t.Errorf("%s that keeps one value and drops another: %v", way, err)
			}
		}
		put(t, table, "guest", user{})
		put(t, users(s), "twin", user{Email: "b@"})
		put(t, users(s), "triplet", user{Email: "b@"})
		must(t, errOnly(table.Delete(ctx, "twin")))
		dormant := byEmail
		dormant.Dormant = true
		put(t, users(s, dormant), "triplet", user{Email: "c@"})
		must(t, table.Build(ctx))
		put(t, table, "dan", user{Email: "d@"})
	})
}

func TestBulkWriterNamesTheRecordWithANewValue(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		put(t, users(s), "ann", user{Email: "ann@"})
		w := users(s, byEmail).BulkWriter(t.Context())
		err := errors.Join(w.Set("guest", user{}), w.Set("bob", user{Email: "ann@"}), w.Flush())
		if e, ok := errors.AsType[*kv.BulkError](err); !ok || e.Refused == nil || e.Refused.Key != "bob" || w.Counts().Written != 1 {
			t.Errorf("got %v after %+v, want a refusal of bob after one write", err, w.Counts())
		}
	})
}
