package kv_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/encrypt"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// markedStates leave the record "0" with a mark.
var markedStates = map[string]func(*testing.T, kv.KV){
	"created": func(t *testing.T, s kv.KV) {
		must(t, users(s, byAge).Build(t.Context()))
		put(t, users(s), "0", user{})
	},
	"changed": func(t *testing.T, s kv.KV) {
		put(t, users(s, byAge), "0", user{})
		put(t, users(s), "0", user{Age: 1})
	},
	"copied": func(t *testing.T, s kv.KV) { plantCopy(t, s, "0") },
	"swept": func(t *testing.T, s kv.KV) {
		sweepAfter(t, s, func() { put(t, users(s), "0", user{}) })
	},
}

func TestMarkedRecordsAreDeletedAboveTheQuota(t *testing.T) {
	sweep.Heavy(t)
	cipher, err := encrypt.New(rand.Text() + rand.Text())
	must(t, err)
	ways := maps.Clone(deletions)
	ways["Update after Set"] = func(u kv.IndexedTable[user], ctx context.Context) error {
		return errOnly(u.Store.Update(ctx, func(tx *kv.Tx) error {
			return errors.Join(u.In(tx).Set("0", user{Age: 3}), u.In(tx).Delete("0"))
		}))
	}
	ways["Update with the index and another key"] = func(u kv.IndexedTable[user], ctx context.Context) error {
		u.Indexes = []kv.Index[user]{byAge}
		u.Codec = cipher.Codec(nil)
		return deletions["Update"](u, ctx)
	}
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		db := replkvtest.NewCluster(t, 1, replkvtest.WithConfig(func(_ int, c *replkv.Config) { c.QuotaBytes = 1 << 20 })).DB(0)
		for state, prepare := range markedStates {
			for way := range ways {
				prepare(t, kv.Sub(db, state+way+"/"))
			}
		}
		var err error
		for filler := make([]byte, 256<<10); err == nil; time.Sleep(time.Second) {
			rand.Read(filler)
			_, err = db.Set(ctx, rand.Text(), filler)
		}
		if !errors.Is(err, kv.ErrQuota) {
			t.Fatal(err)
		}
		for state := range markedStates {
			for way, remove := range ways {
				s := kv.Sub(db, state+way+"/")
				if err := remove(users(s), ctx); err != nil {
					t.Errorf("%s, %s: deletion above the quota failed: %v", state, way, err)
					continue
				}
				wantKeys(t, users(s).Scan(ctx, kv.All()), "")
				must(t, checkIndex(ctx, t, users(s, byAge), byAge, false))
			}
		}
	})
}

func TestBuildCleansUpAfterAnUpdateOfAMarkedRecord(t *testing.T) {
	for state, prepare := range markedStates {
		for name, write := range map[string]func(kv.IndexedTx[user]) error{
			"Set":    func(u kv.IndexedTx[user]) error { return u.Set("0", user{Age: 3}) },
			"Delete": func(u kv.IndexedTx[user]) error { return u.Delete("0") },
		} {
			t.Run(state+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					db := replkvtest.Open(t)
					prepare(t, db)
					must(t, errOnly(db.Update(t.Context(), func(tx *kv.Tx) error { return write(users(db).In(tx)) })))
					wantCleanIndex(t, db)
					wantNoValueWith(t, db, "private")
				})
			})
		}
	}
}

// TestUpdateFitsTheSameLimit allows an Update the size that it has in v0.5.0.
func TestUpdateFitsTheSameLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const records = 10
		db := replkvtest.Open(t)
		for n := range records {
			put(t, users(db, byAge), fmt.Sprint(n), user{Email: strings.Repeat("x", 64<<10)})
		}
		put(t, users(db), "lag", user{})
		must(t, errOnly(db.Update(t.Context(), func(tx *kv.Tx) error {
			for n := range records {
				must(t, users(db).In(tx).Delete(fmt.Sprint(n)))
			}
			const limit = 4*records + 3 // reads and writes of records and marks; the list, the tripwire and the flag
			if txn := tx.Txn(); txn.Size() > limit {
				t.Errorf("the size is %d, want at most %d", txn.Size(), limit)
			}
			return nil
		})))
		wantCleanIndex(t, db)
	})
}

// TestWriteOfAMarkedRecordFitsTheSameLimit allows Set and Delete the size that they have in v0.5.0.
func TestWriteOfAMarkedRecordFitsTheSameLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tags := strings.Fields("a b c d e f g h i j")
		limit := len(tags) + 6 // the list, the tripwire, and two steps each for the record and the undeclared index
		db := replkvtest.NewCluster(t, 1, replkvtest.WithConfig(func(_ int, c *replkv.Config) { c.MaxTxnOps = limit })).DB(0)
		must(t, users(db, byAge, byTag).Build(t.Context()))
		table := users(db, byTag)
		put(t, table, "0", user{})
		put(t, table, "0", user{Tags: tags})
		must(t, errOnly(table.Delete(t.Context(), "0")))
		if n, err := table.Count(t.Context(), "tag", kv.All()); n != 0 || err != nil {
			t.Errorf("Count of an empty table is %d: %v", n, err)
		}
	})
}

func TestWriteOfACopiedRecordFitsTheSameLimit(t *testing.T) {
	tagged := user{Tags: strings.Fields("a b c d e f g h i j")}
	type table = kv.IndexedTable[user]
	for name, write := range map[string]func(context.Context, table) error{
		"Set":    func(ctx context.Context, u table) error { return errOnly(u.Set(ctx, "0", tagged)) },
		"Delete": func(ctx context.Context, u table) error { return errOnly(u.Delete(ctx, "0")) },
		"BulkWriter": func(ctx context.Context, u table) error {
			w := u.BulkWriter(ctx)
			return errors.Join(w.Set("0", tagged), w.Flush())
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx := t.Context()
				limit := replkvtest.WithConfig(func(_ int, c *replkv.Config) { c.MaxTxnOps = len(tagged.Tags) + 6 })
				s := kv.Sub(replkvtest.NewCluster(t, 1, limit).DB(0), "tenant/")
				put(t, users(s, byAge, byTag), "0", user{Email: "private", Age: 1})
				old, err := s.Get(ctx, "users/0")
				must(t, err)
				put(t, users(s, byTag), "0", user{})
				put(t, users(s, byTag), "0", tagged)
				must(t, errOnly(s.Set(ctx, ageFlag+"0", old.Value)))
				must(t, errOnly(s.Delete(ctx, ageFlag)))

				must(t, write(ctx, users(s, byTag)))
				wantNoValueWith(t, s, "private")
				wantProblems(t, users(s, byTag))
				wantCleanIndex(t, s)
			})
		})
	}
}
