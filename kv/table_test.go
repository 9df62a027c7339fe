package kv_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

func TestTableInTransactionOfAnotherStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, ctx := replkvtest.Open(t), t.Context()
		remote := replkvtest.Client(t, db)
		a := kv.Sub(db, "a/")
		for name, c := range map[string]struct {
			begins, table kv.KV
			want          string // the key that is written; "" for a refusal
		}{
			"the same Sub":    {a, a, "a/users/k"},
			"inside":          {db, kv.Sub(a, "b/"), "a/b/users/k"},
			"inside a Sub":    {a, kv.SubStore(db, "a/b/"), "a/b/users/k"},
			"of a client":     {db, kv.Sub(remote, "a/"), "a/users/k"},
			"begun by one":    {remote, a, "a/users/k"},
			"outside":         {a, db, ""},
			"another tenant":  {a, kv.Sub(db, "b/"), ""},
			"another cluster": {db, replkvtest.Open(t), ""},
			"no store":        {a, nil, "a/users/k"},
			"a wrapper":       {a, struct{ kv.KV }{db}, ""},
		} {
			table := users(c.table, byAge)
			_, err := c.begins.Update(ctx, func(tx *kv.Tx) error { return table.In(tx).Set("k", user{}) })
			read := c.begins.View(ctx, func(tx *kv.ReadTx) error { _, err := table.At(tx).Get("k"); return err })
			got := contents(t, db)
			if c.want == "" && (len(got) > 0 || !errors.Is(err, kv.ErrInvalidArgument) || !errors.Is(read, kv.ErrInvalidArgument)) ||
				c.want != "" && (got[c.want] == "" || errors.Join(err, read) != nil) {
				t.Errorf("%s: %v, %v; the store has %q", name, err, read, got)
			}
			_, err = db.DeleteRange(ctx, kv.All())
			must(t, err)
		}
	})
}

// TestTableInSubOfTransaction has one table serve several tenants, and a tenant's table in a
// transaction of the whole store.
func TestTableInSubOfTransaction(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		_, err := s.Update(t.Context(), func(tx *kv.Tx) error {
			return errors.Join(users(s, byAge).In(tx.Sub("a/")).Set("k", user{}), users(kv.Sub(s, "b/"), byAge).In(tx.Sub("b/")).Set("k", user{}))
		})
		must(t, err)
		for _, tenant := range []string{"a/", "b/"} {
			wantKeys(t, users(kv.Sub(s, tenant), byAge).Find(t.Context(), "age", kv.All()), "k")
		}
	})
}

func TestRequire(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx := t.Context()
		session, err := concurrency.NewSession(ctx, s.(kv.Store), 0)
		must(t, err)
		defer session.Close(ctx)
		e := concurrency.NewElection(session, "e")
		_, err = e.Campaign(ctx, nil)
		must(t, err)
		leads, runs := e.IsOwner(), 0
		refused[kv.Revision](t, kv.ErrConflict)(s.Update(ctx, func(tx *kv.Tx) error {
			if runs++; runs == 1 {
				defer e.Resign(ctx) // before the commit
			}
			return errors.Join(tx.Require(leads), tx.Set("k", nil))
		}))
		if _, written := contents(t, s)["k"]; written || runs != 2 {
			t.Errorf("written: %v, after %d runs", written, runs)
		}
	})
}

func TestTablePages(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx, table := t.Context(), kv.Table[user]{Store: s, Prefix: "users/"}
		load(t, users(s), 7)
		for want, opts := range map[string][]kv.ScanOption{"123456": nil, "654321": {kv.Reverse()}} {
			got := ""
			for cursor := ""; got == "" || cursor != ""; {
				page, next, err := table.Page(ctx, kv.From("1"), cursor, 3, opts...)
				if cursor = next; err != nil || len(page) != 3 {
					t.Fatalf("Page = %v, %v, want 3 records", page, err)
				}
				got += page[0].Key + page[1].Key + page[2].Key
			}
			if got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
		_, cursor, err := table.Page(ctx, kv.All(), "", 1)
		must(t, err)
		for _, bad := range []string{"!", "AA", cursor + "A"} {
			_, _, err := table.Page(ctx, kv.All(), bad, 1, kv.Reverse())
			refused[int](t, kv.ErrInvalidCursor)(0, err)
		}
		if n, err := table.Count(ctx, kv.From("5")); n != 2 || err != nil {
			t.Errorf("Count from key 5 = %d, %v, want 2", n, err)
		}
	})
}

func TestMirror(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		table := kv.Table[int]{Store: s, Prefix: "t/"}
		set := func(key, value string) kv.Revision {
			rev, err := s.Set(ctx, key, []byte(value))
			must(t, err)
			return rev
		}
		set("t/a", "1")
		set("t/b", "2")
		m, err := table.Mirror(ctx)
		must(t, err)
		first, changed, _ := m.All()
		began := time.Now()
		must(t, m.Await(ctx, set("elsewhere", "")))
		select {
		case <-changed:
			t.Error("a write elsewhere counts as a change")
		default:
		}
		_, err = table.Delete(ctx, "a")
		must(t, errors.Join(err, m.Await(ctx, set("t/c", "no number"))))
		<-changed
		_, gone := m.Get("a")
		_, bad := m.Get("c")
		if !maps.Equal(first, map[string]int{"a": 1, "b": 2}) || !errors.Is(gone, kv.ErrNotFound) || !errors.Is(bad, kv.ErrUndecodable) || time.Since(began) > time.Second {
			t.Errorf("first All = %v, Get(a) = %v, Get(c) = %v after %v, want map[a:1 b:2], ErrNotFound, ErrUndecodable in 1s",
				first, gone, bad, time.Since(began))
		}
		_, changed, _ = m.All()
		stop()
		<-changed
		if last, _, stopped := m.All(); !maps.Equal(last, map[string]int{"b": 2}) || !errors.Is(stopped, context.Canceled) || m.Await(t.Context(), 100) == nil {
			t.Errorf("All on a stopped mirror = %v, %v, want map[b:2], context.Canceled, and Await to fail",
				last, stopped)
		}
	})
}

func TestHTTPStatus(t *testing.T) {
	for err, want := range map[error]int{
		nil: 200, kv.ErrInvalidCursor: 400, kv.ErrNotFound: 404, &kv.UniqueError{}: 409, &kv.CompactedError{}: 410, kv.ErrOverloaded: 429, kv.ErrUndecodable: 500,
		&kv.Error{Outcome: kv.OutcomeUnknown, Err: kv.ErrNotFound}:           503,
		fmt.Errorf("%w: %w", context.DeadlineExceeded, kv.ErrConflict):       503,
		&kv.Error{Outcome: kv.OutcomeNotDone, Err: errors.Join(kv.ErrQuota)}: 507,
	} {
		if got := kv.HTTPStatus(err); got != want {
			t.Errorf("%v: %d, want %d", err, got, want)
		}
	}
}
