package kv_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"testing"

	"github.com/replkv/replkv/kv"
)

// outrun is a store whose other writers are always faster: they write before each scan, and before
// each commit.
type outrun struct {
	kv.KV
	t     *testing.T
	write func(n int)
	calls int
}

func (s *outrun) interfere() {
	if s.calls++; s.calls > 200 {
		s.t.Fatal("the operation does not end")
	}
	s.write(s.calls)
}

func (s *outrun) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	s.interfere()
	return s.KV.Scan(ctx, r, opts...)
}

func (s *outrun) Txn(ctx context.Context, t kv.Txn) (kv.TxnResult, error) {
	s.interfere()
	return s.KV.Txn(ctx, t)
}

func (s *outrun) Update(ctx context.Context, fn func(*kv.Tx) error) (kv.Revision, error) {
	return s.KV.Update(ctx, func(tx *kv.Tx) error {
		tx.Revision() // otherwise a client would choose its revision after the write
		s.interfere()
		return fn(tx)
	})
}

// hotRecords returns a store in which table keeps writing the first records, and adding others
// before, among and after them.
func hotRecords(t *testing.T, table kv.IndexedTable[user], hot int) kv.KV {
	return &outrun{KV: table.Store, t: t, write: func(n int) {
		w := table.BulkWriter(t.Context())
		for i := range hot {
			must(t, w.Set(fmt.Sprint(i), user{Email: fmt.Sprint(i, "@"), Age: 1000 + n}))
		}
		for _, key := range []string{fmt.Sprint("!", 999-n), fmt.Sprint("4+", 100+n), fmt.Sprint("z", 100+n)} {
			must(t, w.Set(key, user{Age: 1000}))
		}
		must(t, w.Flush())
	}}
}

func TestBuildBesideFasterWriters(t *testing.T) {
	for _, declared := range [][]kv.Index[user]{nil, {byAge}} {
		onBoth(t, func(t *testing.T, s kv.KV) {
			put(t, kv.Table[user]{Store: s, Prefix: "users/"}, "0", user{}) // so the table has no list of indexes
			load(t, users(s), 10)
			must(t, users(hotRecords(t, users(s, declared...), 3), byAge).Build(t.Context()))
			must(t, checkIndex(t.Context(), t, users(s, byAge), byAge, false))
			wantProblems(t, users(s, byAge))
		})
	}
}

// TestRepairBesideFasterWriters gives a hot record a wrong row, and a duplicate that also lacks
// another row.
func TestRepairBesideFasterWriters(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		table, plain := users(s, byEmail, byAge), kv.Table[user]{Store: s, Prefix: "users/"}
		load(t, table, 10)
		put(t, plain, "0", user{Email: "0@", Age: 77})
		put(t, plain, "twin", user{Email: "0@"})
		busy := users(hotRecords(t, table, 2), byEmail, byAge)
		wantProblems(t, busy, "age:0", "age:twin", "email:twin")
		wantDuplicate(t, busy.Rebuild(t.Context()), kv.UniqueError{Index: "email", Value: "0@", Key: "twin", Holder: "0"})
		wantProblems(t, table, "email:twin")
	})
}

func TestBuildFindsDuplicatesInABusyBatch(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		load(t, users(s), 6)
		put(t, users(s), "twin", user{Email: "5@"})
		err := users(hotRecords(t, users(s, byEmail), 1), byEmail).Build(t.Context())
		wantDuplicate(t, err, kv.UniqueError{Index: "email", Value: "5@", Key: "twin", Holder: "5"})
	})
}

func TestClearBesideFasterWriters(t *testing.T) {
	for _, records := range []int{1, 10} {
		onBoth(t, func(t *testing.T, s kv.KV) {
			table := users(s, byEmail, byAge)
			load(t, table, records)
			must(t, users(hotRecords(t, table, 3), byEmail, byAge).Clear(t.Context()))
			for e, err := range table.Scan(t.Context(), kv.All()) {
				if err != nil || e.Value.Age < 1000 {
					t.Errorf("record %s is left: %v", e.Key, err)
				}
			}
			wantProblems(t, table)
		})
	}
}

// TestWalkPassesAFlood adds more keys in the middle of the range than a batch has, and often
// removes the history.
func TestWalkPassesAFlood(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx := t.Context()
		load(t, users(s), 100)
		flooded := &outrun{KV: s, t: t, write: func(n int) {
			w := kv.NewBulkWriter(ctx, s)
			for i := range 70 {
				must(t, w.Set(fmt.Sprintf("users/8+%03d/%d", n, i), []byte(`{"Age":1000}`)))
			}
			must(t, w.Flush())
			if n%3 == 1 {
				rev, err := s.Revision(ctx)
				must(t, errors.Join(err, s.(compactor).Compact(ctx, rev)))
			}
		}}
		must(t, users(flooded).Migrate(ctx, "progress", tagged))
		wantTaggedOnce(t, s)
	})
}

type compactor interface {
	Compact(context.Context, kv.Revision) error
}
