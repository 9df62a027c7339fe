package kv_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

func tagged(u user) user {
	u.Tags = append(u.Tags, "migrated")
	return u
}

// wantTaggedOnce allows that a record was skipped if a concurrent writer has given it an age of
// 1000 or more.
func wantTaggedOnce(t *testing.T, s kv.KV) {
	t.Helper()
	for e, err := range users(s).Scan(t.Context(), kv.All()) {
		must(t, err)
		if n := strings.Count(fmt.Sprint(e.Value.Tags), "migrated"); n > 1 || (n == 0 && e.Value.Age < 1000) {
			t.Fatalf("record %s has been changed %d times", e.Key, n)
		}
	}
}

func TestMigrateKeepsLeases(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		s = kv.Sub(s, "tenant/")
		table := users(s, byEmail, byTag)
		load(t, table, 3, kv.TTL(10*time.Second))
		time.Sleep(7 * time.Second)
		must(t, table.Migrate(t.Context(), "1", tagged))
		must(t, kv.Table[user]{Store: s, Prefix: "users/"}.Migrate(t.Context(), "2", func(u user) user { return u }))
		wantKeys(t, table.Find(t.Context(), "tag", kv.Key("migrated")), "0 1 2")
		time.Sleep(7 * time.Second)
		if left := contents(t, s); len(left) != 5 || left["1"] != "done" {
			t.Errorf("want the list, and two progress keys with their owners, got %q", left)
		}
	})
}

func TestMigrateResumesTheRecipe(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		table := users(s, byTag)
		load(t, table, 5)
		_, err := s.Set(t.Context(), "progress", []byte("after 2"))
		must(t, errors.Join(err, table.Migrate(t.Context(), "progress", tagged)))
		put(t, table, "later", user{})
		must(t, table.Migrate(t.Context(), "progress", tagged))
		wantKeys(t, table.Find(t.Context(), "tag", kv.Key("migrated")), "3 4")
	})
}

func TestMigrateRefusals(t *testing.T) {
	ctx, db := t.Context(), replkvtest.Open(t)
	table := users(db, byEmail)
	load(t, table, 5)
	before, err := db.Set(ctx, "taken", []byte("a setting"))
	must(t, err)
	for want, err := range map[string]error{
		`not begin with "users/"`:        table.Migrate(ctx, "users/progress", tagged),
		`not begin with "_index/users/"`: table.Migrate(ctx, "_index/users/progress", tagged),
		"the parent store":               kv.Table[user]{Store: kv.Sub(db, "users/")}.Migrate(ctx, "progress", tagged),
		"needs a progress key":           table.Migrate(ctx, "", tagged),
		"needs a function":               table.Migrate(ctx, "progress", nil),
		"holds other data":               table.Migrate(ctx, "taken", tagged),
	} {
		if !errors.Is(err, kv.ErrInvalidArgument) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if db.Status().Revision != before {
		t.Error("a refused call has written")
	}
}

func TestMigrateNamesTheRecordThatStopsIt(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx, table := t.Context(), users(s, byEmail)
		load(t, table, 8)
		stops := func(key string, age int, email string) error {
			err := table.Migrate(ctx, "progress", func(u user) user {
				if u.Age == age {
					u.Email = email
				}
				return tagged(u)
			})
			if err == nil || !strings.Contains(err.Error(), fmt.Sprintf("%q", key)) {
				t.Errorf("record %s: %v", key, err)
			}
			return err
		}
		duplicate := stops("2", 2, "7@")
		large := stops("4", 4, strings.Repeat(" ", 1<<20))
		_, err := s.Set(ctx, "users/6+", []byte("{"))
		must(t, err)
		garbage := stops("6+", -1, "")
		if !errors.As(duplicate, new(*kv.UniqueError)) || !errors.Is(large, kv.ErrTooLarge) || !errors.Is(garbage, kv.ErrUndecodable) {
			t.Errorf("Migrate returned %v, then %v, then %v, want a UniqueError, ErrTooLarge and ErrUndecodable",
				duplicate, large, garbage)
		}
		put(t, table, "6+", user{})
		must(t, table.Migrate(ctx, "progress", tagged))
		wantTaggedOnce(t, s)
		wantProblems(t, table)
	})
}

func TestMigrateTheLargestValue(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		table := kv.Table[string]{Store: s, Prefix: "t/"}
		_, err := table.Set(t.Context(), "a", strings.Repeat("x", 1<<20-2))
		must(t, errors.Join(err, table.Migrate(t.Context(), "progress", strings.ToUpper)))
		if e, err := table.Get(t.Context(), "a"); !strings.HasPrefix(e.Value, "X") {
			t.Errorf("the migrated value begins with %.10q (error %v), want upper case", e.Value, err)
		}
	})
}

func TestMigrateOnSeveralReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := smallStore(t).DB(0)
		load(t, users(db, byEmail, byTag), 40)
		var wg sync.WaitGroup
		for i := range 3 {
			slow := &outrun{KV: db, t: t, write: func(n int) { time.Sleep(time.Duration((n+i)%3) * time.Millisecond) }}
			wg.Go(func() {
				err := users(slow, byEmail, byTag).Migrate(t.Context(), "progress", func(u user) user {
					if strings.Contains(fmt.Sprint(u.Tags), "migrated") {
						t.Errorf("the function has got its own result %v", u)
					}
					return tagged(u)
				})
				if err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		wantTaggedOnce(t, db)
		wantProblems(t, users(db, byEmail, byTag))
	})
}

// TestMigrateYieldsToWriters writes one record and deletes another between each read and its
// commit.
func TestMigrateYieldsToWriters(t *testing.T) {
	for _, records := range []int{1, 30} {
		onBoth(t, func(t *testing.T, s kv.KV) {
			ctx, table := t.Context(), users(s, byEmail, byTag)
			load(t, table, records)
			busy := &outrun{KV: s, t: t, write: func(n int) {
				if e, err := table.Get(ctx, "0"); n > 1 && e.Value.Age != 1000+n-1 {
					t.Errorf("write %d was overwritten by %v: %v", n-1, e.Value, err)
				}
				put(t, table, "0", user{Email: fmt.Sprint("moved", n), Age: 1000 + n})
				_, err := table.Delete(ctx, fmt.Sprint(n))
				must(t, err)
			}}
			must(t, users(busy, byEmail, byTag).Migrate(ctx, "progress", tagged))
			for n := 1; n <= busy.calls; n++ {
				refused[kv.Entry[user]](t, kv.ErrNotFound)(table.Get(ctx, fmt.Sprint(n)))
			}
			wantTaggedOnce(t, s)
			wantProblems(t, table)
		})
	}
}

// TestMigrateInterrupted disturbs each commit of a migration that has a hot record, and that does
// not declare every index.
func TestMigrateInterrupted(t *testing.T) {
	sweep.Heavy(t)
	for name, disturb := range map[string]func(context.Context, kv.KV, kv.Txn) (kv.TxnResult, error){
		"the request is lost": func(context.Context, kv.KV, kv.Txn) (kv.TxnResult, error) { return kv.TxnResult{}, kv.ErrClosed },
		"the answer is lost": func(ctx context.Context, s kv.KV, txn kv.Txn) (kv.TxnResult, error) {
			_, err := s.Txn(ctx, txn)
			return kv.TxnResult{}, errors.Join(err, kv.ErrClosed)
		},
		"the results are dropped": func(ctx context.Context, s kv.KV, txn kv.Txn) (kv.TxnResult, error) {
			res, err := s.Txn(ctx, txn)
			return kv.TxnResult{Succeeded: res.Succeeded, Revision: res.Revision}, errors.Join(err, kv.ErrResultDropped)
		},
		"a lookup removes the marks": func(ctx context.Context, s kv.KV, txn kv.Txn) (kv.TxnResult, error) {
			if _, err := users(s, byAge).Count(ctx, "age", kv.All()); err != nil {
				return kv.TxnResult{}, err
			}
			return s.Txn(ctx, txn)
		},
		"an index is added": func(ctx context.Context, s kv.KV, txn kv.Txn) (kv.TxnResult, error) {
			if err := users(s, byTag).Build(ctx); err != nil {
				return kv.TxnResult{}, err
			}
			return s.Txn(ctx, txn)
		},
	} {
		for at := 1; at <= 4; at++ {
			t.Run(fmt.Sprint(name, at), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					ctx, db := t.Context(), replkvtest.Open(t)
					must(t, users(db, byEmail, byAge).Build(ctx))
					load(t, users(db, byEmail), 70)
					commits := 0
					table := users(intercepted{db, func(ctx context.Context, txn kv.Txn) (kv.TxnResult, error) {
						put(t, users(db, byEmail), "0", user{Age: 1000})
						if commits++; commits == at {
							return disturb(ctx, db, txn)
						}
						return db.Txn(ctx, txn)
					}}, byEmail)
					older := func(u user) user {
						u.Age++
						return tagged(u)
					}
					err := table.Migrate(ctx, "progress", older)
					if errors.Is(err, kv.ErrClosed) {
						err = table.Migrate(ctx, "progress", older)
					}
					all := users(db, byEmail, byAge, byTag)
					must(t, errors.Join(err, all.Build(ctx)))
					wantTaggedOnce(t, db)
					wantProblems(t, all)
				})
			})
		}
	}
}

func TestMigrateRefusesTheProgressOfAnotherTable(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx := t.Context()
		for _, records := range []int{0, 1, 3} { // each has another first commit
			tenant := fmt.Sprint("tenants/", records, "/")
			own := users(kv.Sub(s, tenant))
			load(t, own, records)
			must(t, own.Migrate(ctx, "migrations/2", tagged))
			whole := kv.Table[user]{Store: s, Prefix: tenant + "users/"}
			must(t, whole.Migrate(ctx, tenant+"migrations/2", tagged))
			wantTaggedOnce(t, own.Store)

			for _, prefix := range []string{tenant + "orders/", tenant + "users/old/", "users/"} {
				other := kv.Table[user]{Store: s, Prefix: prefix}
				err := other.Migrate(ctx, tenant+"migrations/2", tagged)
				if !errors.Is(err, kv.ErrInvalidArgument) || !strings.Contains(err.Error(), "another table") {
					t.Errorf("with %d records, Migrate of %s returns %v", records, prefix, err)
				}
			}
		}
	})
}

func TestMigrateAcceptsProgressWithoutAnOwner(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx := t.Context()
		must(t, kv.Table[user]{Store: s, Prefix: "orders/"}.Migrate(ctx, "reused", tagged))
		_, err := s.Delete(ctx, "reused")
		must(t, err)
		load(t, users(s), 3)
		for _, key := range []string{"new", "reused"} { // as v0.11.0 writes them
			_, err := s.Set(ctx, key, []byte("done"))
			must(t, err)
			must(t, users(s).Migrate(ctx, key, func(u user) user {
				t.Errorf("the finished migration %q has run again", key)
				return u
			}))
		}
	})
}
