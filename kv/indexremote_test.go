package kv_test

import (
	"context"
	"errors"
	"iter"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// staleScans inherits all other methods of a client.
type staleScans struct{ *client.Client }

func (s staleScans) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	return s.Client.Scan(ctx, r, append(slices.Clip(opts), kv.Local())...)
}

func TestRemoteLookupSeesTheLatestWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := replkvtest.NewCluster(t, 3)
		cluster.Lead(0)
		c := cluster.Client(2, 1)
		cluster.Delay(0, 2, 50*time.Millisecond)
		check := func(name string, s kv.KV) {
			put(t, users(cluster.DB(0), byEmail), name, user{Email: name})
			if e, err := users(s, byEmail).Lookup(t.Context(), "email", name); e.Key != name {
				t.Errorf("%s: Lookup returned %+v, %v; want the new record", name, e, err)
			}
		}
		check("client", c)
		check("wrapper", staleScans{c})
		cluster.Partition([]int{0, 1}, []int{2})
		defer cluster.Heal()
		check("partitioned", c)
	})
}

func TestRemoteFindReadsOneRevision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		direct := users(db, byEmail)
		want := put(t, direct, "ann", user{Email: "a"})
		table := users(clientWithRights(t, db, func(ctx context.Context, a kv.Access) (err error) {
			if a.Op == "GetMany" { // between the rows and the records
				_, err = direct.Set(ctx, "ann", user{Email: "b"})
			}
			return err
		}), byEmail)
		for _, opt := range []kv.ScanOption{kv.Limit(1), kv.AtRevision(want)} {
			var at kv.Revision
			wantKeys(t, table.Find(t.Context(), "email", kv.Key("a"), opt, kv.ReadAt(&at)), "ann")
			if at != want {
				t.Errorf("Find read revision %d, want %d", at, want)
			}
		}
		var at kv.Revision
		wantKeys(t, table.Find(t.Context(), "email", kv.Between("a", "a"), kv.ReadAt(&at)), "")
		if at <= want {
			t.Errorf("a Find of an empty range read revision %d, want one after %d", at, want)
		}
		if _, err := table.Lookup(t.Context(), "email", "a", kv.AtRevision(at+1)); !errors.Is(err, kv.ErrFutureRevision) {
			t.Errorf("a Lookup in the future returned %v, want ErrFutureRevision", err)
		}
	})
}

func TestUnlistedIndexCannotFailAWrite(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		put(t, users(s, byEmail), "ann", user{Email: "a"})
		panics := kv.Index[user]{Name: "first", Unique: true, Values: func(u user) []string { return u.Tags[:1] }}
		table := users(s, panics, byEmail)
		put(t, table, "bob", user{Email: "b"})
		wantKeys(t, table.Find(t.Context(), "email", kv.All()), "ann bob")
	})
}
