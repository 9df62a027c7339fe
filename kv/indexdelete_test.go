package kv_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/replkv/replkv/encrypt"
	"github.com/replkv/replkv/internal/base/lockkey"
	"github.com/replkv/replkv/kv"
)

func wantDeleted(t *testing.T, want int64) func(int64, error) {
	return func(n int64, err error) {
		t.Helper()
		if n != want || err != nil {
			t.Errorf("DeleteWhere = %d, %v, want %d", n, err, want)
		}
	}
}

func TestDeleteWhere(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx, table := t.Context(), users(kv.Sub(s, "tenant/"), byEmail, byTag)
		w := table.BulkWriter(ctx)
		for i := range 1500 {
			key := fmt.Sprintf("%04d", i)
			must(t, w.Set(key, user{Email: key, Age: i, Tags: [][]string{{"old", "older"}, {"new"}}[i%2]}))
		}
		must(t, w.Flush())
		wantDeleted(t, 750)(table.DeleteWhere(ctx, "tag", kv.Prefix("old"), nil))
		wantDeleted(t, 500)(table.DeleteWhere(ctx, "", kv.Prefix("0"), nil))
		wantDeleted(t, 248)(table.DeleteWhere(ctx, "email", kv.All(), func(e kv.Entry[user]) bool { return e.Value.Age < 1496 }))
		wantKeys(t, table.Scan(ctx, kv.All()), "1497 1499")
		wantProblems(t, table)

		refused[int64](t, kv.ErrInvalidArgument)(table.DeleteWhere(ctx, "unknown", kv.All(), nil))
		refused[int64](t, kv.ErrInvalidArgument)(table.DeleteWhere(ctx, "", kv.Range{}, nil))
		table.Prefix = "user"
		refused[int64](t, kv.ErrInvalidArgument)(table.DeleteWhere(ctx, "", kv.All(), nil))
	})
}

func TestDeleteWhereBatchesRecordsWithAdjacentValues(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		table := users(s, byTag)
		var before kv.Revision
		for _, key := range strings.Fields("ann bob cy") {
			before = put(t, table, key, user{Tags: []string{key + "1", key + "2"}})
		}
		wantDeleted(t, 3)(table.DeleteWhere(t.Context(), "tag", kv.All(), nil))
		if after, err := s.Revision(t.Context()); after != before+1 || err != nil {
			t.Errorf("the revision has gone from %d to %d, want one commit: %v", before, after, err)
		}
	})
}

func TestDeleteWhereChecksEachRecordAgain(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		table := users(s, byTag)
		for _, key := range strings.Fields("ann bob cy dan") {
			put(t, table, key, user{Tags: []string{"old"}})
		}
		var once sync.Once
		wantDeleted(t, 1)(table.DeleteWhere(t.Context(), "tag", kv.Key("old"), func(e kv.Entry[user]) bool {
			once.Do(func() {
				put(t, table, "ann", user{Tags: []string{"new"}})
				put(t, table, "bob", user{Tags: []string{"old"}, Age: 1})
				must(t, errorOf(table.Delete(t.Context(), "cy")))
			})
			return e.Value.Age == 0
		}))
		wantKeys(t, table.Scan(t.Context(), kv.All()), "ann bob")
		wantProblems(t, table)
	})
}

func TestDeleteWhereReportsABusyRecordAfterTheOthers(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		table := users(s, byTag)
		for _, key := range strings.Fields("ann bob cy") {
			put(t, table, key, user{})
		}
		n, err := table.DeleteWhere(t.Context(), "", kv.All(), func(e kv.Entry[user]) bool {
			if e.Key == "ann" {
				put(t, kv.Table[user]{Store: s, Prefix: table.Prefix}, "ann", e.Value)
			}
			return true
		})
		if n != 2 || !errors.Is(err, kv.ErrConflict) || !strings.Contains(err.Error(), "users/ann") {
			t.Errorf("DeleteWhere = %d, %v; want 2, and a conflict that names the record", n, err)
		}
		wantKeys(t, table.Scan(t.Context(), kv.All()), "ann")
	})
}

func TestDeleteWhereLeavesWhatIsNoRecord(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx, table := t.Context(), users(s)
		lease, err := s.(kv.Lessor).Grant(ctx, time.Minute)
		must(t, err)
		election := "users/" + lockkey.Name(lease)
		must(t, errorOf(s.Set(ctx, election, []byte("{}"), kv.WithLease(lease))))
		must(t, errorOf(s.Set(ctx, "users/broken", []byte("["))))
		put(t, table, "cy", user{})
		wantDeleted(t, 1)(table.DeleteWhere(ctx, "", kv.All(), nil))
		if left, err := s.GetMany(ctx, election, "users/broken"); len(left) != 2 || err != nil {
			t.Errorf("the other keys are %v, %v", left, err)
		}

		cipher, err := encrypt.New("Vb7Qk2Xm9Rt4Lp6Zc1Hn8Wd3Js5Fg0Ye")
		must(t, err)
		put(t, kv.Table[user]{Store: s, Prefix: "users/", Codec: cipher.Codec(nil)}, "dan", user{})
		refused[int64](t, encrypt.ErrWrongKey)(table.DeleteWhere(ctx, "", kv.All(), nil))
	})
}

func TestCountInATransaction(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx, table, tagged := t.Context(), users(s, byTag), user{Tags: []string{"a"}}
		put(t, table, "ann", tagged)
		put(t, table, "bob", user{Tags: []string{"b"}})
		// The second writer does not declare the index, which then lags.
		for i, writer := range []kv.IndexedTable[user]{table, users(s)} {
			var counts []int64
			must(t, errorOf(s.Update(ctx, func(tx *kv.Tx) error {
				setErr := table.In(tx).Set(fmt.Sprint("own", i), tagged)
				n, err := table.In(tx).Count("tag", kv.Key("a"))
				if counts = append(counts, n); len(counts) == 1 {
					put(t, writer, fmt.Sprint("other", i), tagged)
				}
				return errors.Join(setErr, err)
			})))
			if first := int64(2 + 2*i); !slices.Equal(counts, []int64{first, first + 1}) {
				t.Errorf("writer %d: the runs have counted %v, want %d and one more", i, counts, first)
			}
		}
		must(t, s.View(ctx, func(tx *kv.ReadTx) error {
			refused[int64](t, kv.ErrInvalidArgument)(table.At(tx).Count("tag", kv.Range{}))
			refused[int64](t, kv.ErrInvalidArgument)(table.At(tx).Count("unknown", kv.All()))
			n, err := table.At(tx).Count("tag", kv.All())
			if n != 6 {
				t.Errorf("Count in a View = %d, want 6", n)
			}
			return err
		}))
	})
}
