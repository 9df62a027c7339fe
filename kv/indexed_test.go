package kv_test

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"iter"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
	"github.com/replkv/replkv/tuple"
)

type user struct {
	Email string
	Age   int
	Tags  []string
}

var (
	byEmail = kv.Index[user]{Name: "email", Unique: true, Values: func(u user) []string { return strings.Fields(u.Email) }}
	byAge   = kv.Index[user]{Name: "age", Values: func(u user) []string { return []string{tuple.Int(u.Age)} }}
	byTag   = kv.Index[user]{Name: "tag", Values: func(u user) []string { return u.Tags }}
)

func users(s kv.KV, indexes ...kv.Index[user]) kv.IndexedTable[user] {
	return kv.IndexedTable[user]{Store: s, Prefix: "users/", Indexes: indexes}
}

func put(t *testing.T, table interface {
	Set(context.Context, string, user, ...kv.SetOption) (kv.Revision, error)
}, key string, u user, opts ...kv.SetOption) kv.Revision {
	t.Helper()
	rev, err := table.Set(t.Context(), key, u, opts...)
	must(t, err)
	return rev
}

func wantKeys(t *testing.T, entries iter.Seq2[kv.Entry[user], error], want string) {
	t.Helper()
	var keys []string
	for e, err := range entries {
		must(t, err)
		keys = append(keys, e.Key)
	}
	if got := strings.Join(keys, " "); got != want {
		t.Errorf("found %q, want %q", got, want)
	}
}

func wantProblems(t *testing.T, table kv.IndexedTable[user], want ...string) {
	t.Helper()
	var got []string
	for p, err := range table.Verify(t.Context()) {
		must(t, err)
		got = append(got, p.Index+":"+p.Key)
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("problems %q, want %q", got, want)
	}
}

// refused returns a function that checks the results of a call that must fail without any effect.
func refused[T any](t *testing.T, want error) func(T, error) {
	return func(_ T, err error) {
		t.Helper()
		if !errors.Is(err, want) || kv.OutcomeOf(err) != kv.OutcomeNotDone {
			t.Errorf("got %v (%v), want %v", err, kv.OutcomeOf(err), want)
		}
	}
}

func wantDuplicate(t *testing.T, err error, want kv.UniqueError) {
	t.Helper()
	if e, ok := errors.AsType[*kv.UniqueError](err); !ok || *e != want || kv.OutcomeOf(err) != kv.OutcomeNotDone || errors.Is(err, kv.ErrConflict) {
		t.Errorf("got %v, want %v", err, &want)
	}
}

func TestFind(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx, table := t.Context(), users(kv.Sub(s, "tenant/"), byEmail, byAge, byTag)
		table.Codec = uncheckedJSON{} // it changes a tag below, and the index must follow
		refused[kv.Entry[user]](t, kv.ErrNotFound)(table.Lookup(ctx, "email", "a@"))
		put(t, table, "ann", user{"a@", 100, []string{"x", "x\x00", "x"}})
		put(t, table, "bob", user{"b@ b2@", 9, []string{"xy", ""}})
		before := put(t, table, "c\x00\x01", user{"", -1, []string{"x", "\xff"}})

		wantKeys(t, table.Find(ctx, "age", kv.All()), "c\x00\x01 bob ann")
		wantKeys(t, table.Find(ctx, "age", kv.Between(tuple.Int(9), tuple.Int(100))), "bob")
		wantKeys(t, table.Find(ctx, "age", kv.From(tuple.Int(0)), kv.Reverse()), "ann bob")
		wantKeys(t, table.Find(ctx, "tag", kv.Key("x")), "ann c\x00\x01")
		wantKeys(t, table.Find(ctx, "tag", kv.Key("")), "bob")
		wantKeys(t, table.Find(ctx, "tag", kv.Key("\ufffd")), "c\x00\x01") // as JSON stores it
		wantKeys(t, table.Find(ctx, "tag", kv.Prefix("x")), "ann c\x00\x01 ann bob")
		wantKeys(t, table.Find(ctx, "email", kv.All(), kv.Limit(2), kv.Reverse(), kv.Local()), "bob bob")
		if n, err := table.Count(ctx, "tag", kv.Prefix("x")); n != 4 || err != nil {
			t.Errorf("count %d, %v", n, err)
		}
		if e, err := table.Lookup(ctx, "email", "b2@"); e.Key != "bob" || e.Value.Age != 9 || err != nil {
			t.Errorf("Lookup(email, b2@) = %+v, %v, want bob with age 9", e, err)
		}

		put(t, table, "ann", user{"new@", 1, nil})
		res, err := table.Delete(ctx, "bob", kv.ReturnPrev())
		if res.Deleted != 1 || res.Prev[0].Key != "bob" || err != nil {
			t.Errorf("Delete(bob) = %+v, %v, want 1 deleted and bob as the previous item", res, err)
		}
		wantKeys(t, table.Find(ctx, "email", kv.All()), "ann")
		wantKeys(t, table.Find(ctx, "age", kv.All(), kv.AtRevision(before)), "c\x00\x01 bob ann")
		wantKeys(t, table.Scan(ctx, kv.All()), "ann c\x00\x01")
		must(t, table.Store.View(ctx, func(tx *kv.ReadTx) error {
			wantKeys(t, table.At(tx).Find("age", kv.All(), kv.Reverse()), "ann c\x00\x01")
			return nil
		}))
		wantProblems(t, table)
	})
}

// TestFindAtOneRevision changes and deletes records that the loop has not reached yet.
func TestFindAtOneRevision(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx, table := t.Context(), users(s, byAge)
		load(t, table, 200)
		n := 0
		for e, err := range table.Find(ctx, "age", kv.All()) {
			if must(t, err); e.Value.Age != n {
				t.Fatalf("record %d: %+v", n, e.Value)
			}
			if n++; n == 1 {
				put(t, table, "150", user{Age: 500})
				_, err = table.Delete(ctx, "160")
				must(t, err)
			}
		}
		if n != 200 {
			t.Errorf("%d records", n)
		}
	})
}

// load writes records with the keys, ages and addresses 0 to n-1.
func load(t *testing.T, table kv.IndexedTable[user], n int, opts ...kv.SetOption) kv.BulkCounts {
	t.Helper()
	w := table.BulkWriter(t.Context())
	for i := range n {
		must(t, w.Set(fmt.Sprint(i), user{Email: fmt.Sprint(i, "@"), Age: i}, opts...))
	}
	must(t, w.Flush())
	return w.Counts()
}

func TestUnique(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx, table := t.Context(), users(s, byAge, byEmail)
		put(t, table, "ann", user{Email: "a@"})
		put(t, table, "ann", user{Email: "a@", Age: 1})
		_, err := table.Set(ctx, "bob", user{Email: "b@ a@"})
		wantDuplicate(t, err, kv.UniqueError{Index: "email", Value: "a@", Key: "bob", Holder: "ann"})
		_, err = s.Update(ctx, func(tx *kv.Tx) error {
			in := table.In(tx)
			must(t, errors.Join(in.Set("ann", user{Email: "other@"}), in.Set("bob", user{Email: "a@"})))
			wantDuplicate(t, in.Set("cat", user{Email: "c@ a@", Age: 7}), kv.UniqueError{Index: "email", Value: "a@", Key: "cat", Holder: "bob"})
			if e, err := in.Lookup("email", "a@"); e.Key != "bob" || err != nil {
				t.Errorf("Lookup(email, a@) in the transaction = %+v, %v, want bob", e, err)
			}
			return in.Delete("ann")
		})
		must(t, err)
		wantKeys(t, table.Find(ctx, "age", kv.All()), "bob")
		wantProblems(t, table)
	})
}

func TestIndexedConditions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, table := t.Context(), users(replkvtest.Open(t), byEmail)
		rev := put(t, table, "ann", user{Email: "a@"}, kv.IfAbsent())
		refused[kv.Revision](t, kv.ErrConflict)(table.Set(ctx, "ann", user{}, kv.IfAbsent()))
		refused[kv.DeleteResult](t, kv.ErrConflict)(table.Delete(ctx, "ann", kv.IfRevision(rev+1)))
		var prev kv.Item
		if put(t, table, "ann", user{Email: "b@"}, kv.IfRevision(rev), kv.ReturnPrevTo(&prev)); prev.Key != "ann" || prev.ModRevision != rev {
			t.Errorf("previous item %+v", prev)
		}
		if res, err := table.Delete(ctx, "nobody"); res.Deleted != 0 || err != nil {
			t.Errorf("Delete of a missing record = %+v, %v, want 0 deleted and no error", res, err)
		}
		wantProblems(t, table)
	})
}

func TestIndexedBadInput(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx, table := t.Context(), users(s, byEmail)
		invalid := refused[kv.Revision](t, kv.ErrInvalidArgument)
		for _, bad := range []kv.IndexedTable[user]{
			{Store: s}, {Store: s, Prefix: "a/", IndexPrefix: "a/index/"}, {Store: s, Prefix: "a/b/", IndexPrefix: "a/"},
			users(s, byAge, byAge), users(s, kv.Index[user]{Name: "x"}), users(s, kv.Index[user]{Name: "a/b", Values: byAge.Values}),
		} {
			invalid(bad.Set(ctx, "ann", user{}))
			invalid(0, bad.Build(ctx))
		}
		invalid(table.Set(ctx, "", user{}))
		invalid(0, table.DropIndex(ctx, ""))
		for _, opt := range []kv.SetOption{kv.TTL(time.Millisecond), kv.IfAbsent()} {
			invalid(s.Update(ctx, func(tx *kv.Tx) error { return table.In(tx).Set("ann", user{}, opt) }))
		}
		refused[kv.Revision](t, kv.ErrTooLarge)(table.Set(ctx, "ann", user{Email: strings.Repeat("a", 5000)}))
		refused[int64](t, kv.ErrInvalidArgument)(table.Count(ctx, "mail", kv.All()))
		refused[int64](t, kv.ErrInvalidArgument)(table.Count(ctx, "email", kv.Range{}))
		for size, opt := range []kv.ScanOption{kv.Reverse(), kv.Limit(1), kv.KeysOnly()} {
			_, _, err := table.Page(ctx, "email", kv.All(), "", size, opt)
			invalid(0, err)
		}
		if got := contents(t, s); len(got) > 0 {
			t.Errorf("the store has %q", got)
		}
		_, err := s.Set(ctx, "_index/users/list", []byte("{}"))
		must(t, err)
		refused[kv.Revision](t, kv.ErrCorrupt)(table.Set(ctx, "ann", user{}))
	})
}

func TestIndexedLeases(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx := t.Context()
		table := users(kv.Sub(s, "sub/"), byEmail, byAge)
		lessor := s.(kv.Lessor)
		lease, err := lessor.Grant(ctx, 3*time.Second)
		must(t, err)
		load(t, table, 3, kv.TTL(3*time.Second))
		put(t, table, "leased", user{Email: "l@"}, kv.WithLease(lease))
		put(t, table, "leased", user{Email: "l2@"}, kv.KeepLease())
		put(t, table, "permanent", user{Email: "p@"}, kv.WithLease(lease))
		put(t, table, "permanent", user{Email: "p@"})
		for range 3 {
			put(t, table, "renewed", user{Email: "r@"}, kv.TTL(3*time.Second))
		}
		if all, err := lessor.Leases(ctx); len(all) != 5 || err != nil {
			t.Errorf("%d leases for 5 records, %v", len(all), err)
		}
		wantProblems(t, table)
		renewed, err := table.Get(ctx, "renewed")
		must(t, err)
		for range 5 {
			time.Sleep(time.Second)
			_, err := lessor.KeepAliveOnce(ctx, renewed.Lease)
			must(t, err)
		}
		wantKeys(t, table.Find(ctx, "email", kv.All()), "permanent renewed")
		time.Sleep(5 * time.Second)
		if got := contents(t, s); len(got) != 4 { // the list, and a record with two rows
			t.Errorf("the store has %q", got)
		}
	})
}

func TestPages(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx, table := t.Context(), users(s, byEmail, byAge)
		for _, opts := range [][]kv.ScanOption{nil, {kv.Reverse()}} {
			for i := range 9 {
				put(t, table, fmt.Sprint("secret", i), user{Age: i / 4})
			}
			var got []string
			for cursor := ""; len(got) == 0 || cursor != ""; {
				page, next, err := table.Page(ctx, "age", kv.All(), cursor, 3, opts...)
				if raw, _ := base64.RawURLEncoding.DecodeString(next); err != nil || len(page) != 3 || url.QueryEscape(next) != next || strings.Contains(string(raw), "secret") {
					t.Fatalf("%d records, cursor %q, %v", len(page), next, err)
				}
				for _, e := range page {
					got = append(got, e.Key[6:])
				}
				_, err = table.Delete(ctx, page[2].Key) // the cursor must not need its record
				must(t, err)
				cursor = next
			}
			if want := []string{"012345678", "876543210"}[len(opts)]; strings.Join(got, "") != want {
				t.Errorf("got %q, want %s", got, want)
			}
		}

		_, cursor, err := table.Page(ctx, "age", kv.All(), "", 1)
		must(t, err)
		page, _, err := table.Page(ctx, "age", kv.Key(tuple.Int(2)), cursor, 100)
		if len(page) != 1 || page[0].Key != "secret8" || err != nil {
			t.Errorf("with the cursor of another range: %+v, %v", page, err)
		}
		other := table
		other.Prefix = "others/"
		put(t, other, "ann", user{})
		try := func(table kv.IndexedTable[user], index, cursor string, opts ...kv.ScanOption) {
			t.Helper()
			_, _, err := table.Page(ctx, index, kv.All(), cursor, 1, opts...)
			refused[int](t, kv.ErrInvalidCursor)(0, err)
		}
		try(other, "age", cursor)
		try(table, "email", cursor)
		for _, changed := range []string{"!", "AA", cursor[4:], cursor + "AAAA"} {
			try(table, "age", changed)
		}
	})
}

func TestAddAndDropIndex(t *testing.T) {
	sweep.Heavy(t)
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx := t.Context()
		old := users(s, byAge)
		current := users(s, byAge, byEmail)
		notReady := refused[int64](t, kv.ErrIndexNotReady)
		put(t, kv.Table[user]{Store: s, Prefix: "users/"}, "plain", user{Email: "7@"})
		notReady(old.Count(ctx, "age", kv.All()))
		wantProblems(t, old, "age:")
		must(t, old.Build(ctx))
		load(t, old, 300)
		rollingOut := users(s, byAge, dormant(byEmail))
		refused[kv.Revision](t, kv.ErrIndexNotReady)(current.Set(ctx, "new", user{Email: "new@"}))
		put(t, rollingOut, "new", user{Email: "new@"})
		put(t, old, "old", user{Email: "old@"}) // both versions can write until Build
		notReady(current.Count(ctx, "email", kv.All()))

		wantDuplicate(t, current.Build(ctx), kv.UniqueError{Index: "email", Value: "7@", Key: "plain", Holder: "7"})
		notReady(current.Count(ctx, "email", kv.All()))
		wantProblems(t, current, "email:", "email:plain")
		_, err := old.Delete(ctx, "plain")
		must(t, err)
		wantProblems(t, current, "email:")
		must(t, current.Build(ctx))
		refused[kv.Revision](t, kv.ErrUnknownIndex)(old.Set(ctx, "x", user{}))
		refused[kv.DeleteResult](t, kv.ErrUnknownIndex)(old.Delete(ctx, "old"))
		refused[kv.Revision](t, kv.ErrUnknownIndex)(users(s, byAge, kv.Index[user]{Name: "email", Values: byEmail.Values}).Set(ctx, "x", user{}))
		wantKeys(t, old.Find(ctx, "age", kv.Key(tuple.Int(7))), "7")

		put(t, kv.Table[user]{Store: s, Prefix: "users/"}, "plain", user{Email: "7@"})
		_, err = current.Delete(ctx, "plain") // must leave the row of the other record alone
		must(t, err)
		if n, err := current.Count(ctx, "email", kv.All()); n != 302 || err != nil {
			t.Errorf("%d rows, %v", n, err)
		}
		before, err := s.Revision(ctx)
		must(t, errors.Join(err, current.Build(ctx), current.Rebuild(ctx)))
		if after, err := s.Revision(ctx); after != before || err != nil {
			t.Errorf("building a complete index has written %d times, %v", after-before, err)
		}

		must(t, errors.Join(old.DropIndex(ctx, "email"), old.DropIndex(ctx, "email")))
		put(t, old, "x", user{Email: "7@"})
		refused[kv.Revision](t, kv.ErrIndexNotReady)(current.Set(ctx, "y", user{Email: "7@"}))
		put(t, rollingOut, "y", user{Email: "7@"})
		if n, err := s.Count(ctx, kv.Prefix("_index/users/rows/email/")); n != 0 || err != nil {
			t.Errorf("%d rows are left, %v", n, err)
		}
	})
}

// TestDropDuringBuild drops an index after a Build has passed a record, changes that record, and
// adds the index again without filling it. Build must not take its earlier work for that of the new
// index.
func TestDropDuringBuild(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, db := t.Context(), replkvtest.Open(t)
		load(t, users(db), 10)
		dropped := false
		must(t, users(intercepted{db, func(ctx context.Context, txn kv.Txn) (kv.TxnResult, error) {
			res, err := db.Txn(ctx, txn)
			if !dropped {
				dropped = true
				must(t, users(db).DropIndex(ctx, "age"))
				put(t, users(db), "0", user{Age: 99})
				cut := intercepted{db, func(context.Context, kv.Txn) (kv.TxnResult, error) { return kv.TxnResult{}, kv.ErrClosed }}
				if err := users(cut, byAge).Build(ctx); !errors.Is(err, kv.ErrClosed) {
					t.Fatal(err)
				}
			}
			return res, err
		}}, byAge).Build(ctx))
		wantKeys(t, users(db, byAge).Find(ctx, "age", kv.From(tuple.Int(9))), "9 0")
		wantProblems(t, users(db, byAge))
	})
}

func TestRepair(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx := t.Context()
		table := users(s, byEmail, byAge)
		plain := kv.Table[user]{Store: s, Prefix: "users/"}
		load(t, table, 5)
		put(t, plain, "0", user{Email: "moved@", Age: 0})
		put(t, plain, "1", user{Email: "1@", Age: 1}, kv.TTL(time.Hour))
		put(t, plain, "5", user{Age: 5})
		_, err := s.Txn(ctx, kv.Txn{Then: []kv.Op{kv.DeleteOp(kv.Key("users/2")), kv.DeleteOp(kv.Key("users/3")), kv.SetOp("_index/users/rows/age/junk", nil)}})
		must(t, err)
		wantKeys(t, table.Find(ctx, "email", kv.All(), kv.Limit(2)), "1 4")
		put(t, table, "6", user{Email: "3@"}) // takes over a stale row
		wantProblems(t, table, "age:", "age:1", "age:2", "age:3", "age:5", "email:0", "email:0", "email:1", "email:2")
		for range table.Verify(ctx) {
			break
		}

		_, err = s.Set(ctx, "users/garbage", []byte("{"))
		must(t, err)
		if err := table.Rebuild(ctx); err == nil || !strings.Contains(err.Error(), `"garbage"`) {
			t.Errorf("Rebuild: %v", err)
		}
		wantProblems(t, table, ":garbage")
		put(t, table, "garbage", user{Age: 9})
		wantProblems(t, table)
		wantKeys(t, table.Find(ctx, "email", kv.All()), "1 6 4 0")
	})
}

func TestIndexedWriter(t *testing.T) {
	sweep.Heavy(t)
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx, table := t.Context(), users(s, byEmail, byAge)
		load(t, table, 100)
		more := 1100 // two batches
		if testing.Short() {
			more = 50
		}
		if got := load(t, table, 100+more, kv.IfAbsent()); got != (kv.BulkCounts{Written: int64(more), Skipped: 100}) {
			t.Errorf("counts of a load with IfAbsent = %+v, want %d written and 100 skipped", got, more)
		}

		// The first batch gives up an address that the second one needs, but is slower.
		slow := users(intercepted{s, func(ctx context.Context, txn kv.Txn) (kv.TxnResult, error) {
			if slices.ContainsFunc(txn.Then, func(op kv.Op) bool { return op.Range == kv.Key("users/1") }) {
				time.Sleep(time.Second)
			}
			return s.Txn(ctx, txn)
		}}, byEmail, byAge)
		w := slow.BulkWriter(ctx)
		must(t, errors.Join(w.Delete("0"), w.Set("1", user{Email: "one@"}),
			w.Set("big", user{Email: "1@", Tags: []string{strings.Repeat("x", 300<<10)}}), w.Flush()))

		must(t, errors.Join(w.Set("a", user{Email: "0@"}), w.Set("b", user{Email: "5@"}), w.Set("c", user{Email: "c@"})))
		err := w.Flush()
		wantDuplicate(t, err, kv.UniqueError{Index: "email", Value: "5@", Key: "b", Holder: "5"})
		if e, _ := errors.AsType[*kv.BulkError](err); *e.Refused != (kv.BulkWrite{Number: 4, Key: "b"}) || len(e.NotWritten) != 2 {
			t.Errorf("BulkError = %+v, want write 4 (key b) refused and 2 not written", *e)
		}
		wantKeys(t, table.Scan(ctx, kv.From("a")), "a big")
		wantProblems(t, table)
	})
}

func TestIndexesWithLowLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.NewCluster(t, 1, replkvtest.WithConfig(func(_ int, c *replkv.Config) { c.MaxTxnOps = 50 })).DB(0)
		load(t, users(db, byEmail), 200)
		table := users(db, byEmail, byAge)
		must(t, errors.Join(table.Build(t.Context()), table.DropIndex(t.Context(), "email")))
		if n := len(contents(t, db)); n != 401 {
			t.Errorf("%d keys", n)
		}
	})
}
