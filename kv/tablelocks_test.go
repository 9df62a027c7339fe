package kv_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/kv"
)

// sessionWithID returns a session whose keys have a known place among the records.
func sessionWithID(t *testing.T, s kv.KV, id kv.LeaseID) *concurrency.Session {
	t.Helper()
	store := s.(kv.Store)
	_, err := store.Grant(t.Context(), 15*time.Second, kv.WithLeaseID(id))
	must(t, err)
	session, err := concurrency.ResumeSession(t.Context(), store, id) // such a session also writes gates
	must(t, err)
	return session
}

func TestTablePassesOverLocks(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx := t.Context()
		plain := kv.Table[user]{Store: s, Prefix: "users/"}
		mirror, err := plain.Mirror(ctx)
		must(t, err)
		first := sessionWithID(t, s, 1)
		_, err = concurrency.NewMutex(first, "users").Lock(ctx)
		must(t, err)
		_, err = concurrency.NewElection(first, "users/b").Campaign(ctx, []byte("10.0.0.1:80"))
		must(t, err)

		table := users(s, byEmail)
		var rev kv.Revision
		for _, key := range []string{"a", "b", "c"} { // a new table needs no Build
			rev = put(t, table, key, user{Email: key})
		}
		wantKeys(t, plain.Scan(ctx, kv.All()), "a b c")
		wantKeys(t, plain.Scan(ctx, kv.All(), kv.Limit(3)), "a b c")
		wantKeys(t, plain.Scan(ctx, kv.All(), kv.Limit(2), kv.Reverse()), "c b")
		wantKeys(t, kv.Table[user]{Store: kv.Sub(s, "users/")}.Scan(ctx, kv.All(), kv.Limit(1)), "a")
		must(t, s.View(ctx, func(tx *kv.ReadTx) error {
			wantKeys(t, plain.At(tx).Scan(kv.All(), kv.Limit(3)), "a b c")
			return nil
		}))
		if page, next, err := plain.Page(ctx, kv.All(), "", 2); len(page) != 2 || next == "" || err != nil {
			t.Errorf("Page = %v, %q, %v", page, next, err)
		}
		must(t, mirror.Await(ctx, rev))
		if all, _, err := mirror.All(); len(all) != 3 || err != nil {
			t.Errorf("the Mirror has %v, %v", all, err)
		}

		must(t, plain.Migrate(ctx, "1", tagged))
		must(t, table.Migrate(ctx, "2", tagged))
		table.Indexes = append(table.Indexes, byAge)
		must(t, table.Build(ctx))
		wantProblems(t, table)
		must(t, table.Clear(ctx))
		wantKeys(t, plain.Scan(ctx, kv.All()), "")
		time.Sleep(time.Minute)
		must(t, first.Err())
		if _, err := concurrency.TryAcquire(ctx, s.(kv.Store), "users", concurrency.LockConfig{}); !errors.Is(err, concurrency.ErrLocked) {
			t.Errorf("a second caller asks for the lock, and gets %v", err)
		}
	})
}

func TestWatchPassesOverLocks(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		table := kv.Table[user]{Store: s, Prefix: "users/"}
		began := put(t, table, "a", user{})
		lock, err := concurrency.Acquire(t.Context(), s.(kv.Store), "users", concurrency.LockConfig{})
		must(t, err)
		must(t, lock.Release(t.Context()))
		put(t, table, "b", user{})
		for change, err := range table.Watch(t.Context(), kv.All(), kv.AfterRevision(began), kv.WithPrevious()) {
			if err != nil || change.Events[0].Entry.Key != "b" {
				t.Errorf("the first change is %+v, %v", change, err)
			}
			break
		}
	})
}

func TestScanPastALockReadsOneRevision(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		_, err := concurrency.NewMutex(sessionWithID(t, s, 1), "users").Lock(t.Context())
		must(t, err)
		table := kv.Table[user]{Store: s, Prefix: "users/"}
		keys := []string{"a", "b", "c", "d"}
		for _, key := range keys {
			put(t, table, key, user{Age: 1})
		}
		sum := 0
		for e, err := range table.Scan(t.Context(), kv.All(), kv.Limit(3)) {
			must(t, err)
			sum += e.Value.Age
			for _, key := range keys {
				put(t, table, key, user{Age: 100})
			}
		}
		if sum != 3 {
			t.Errorf("the ages add up to %d, want 3", sum)
		}
	})
}

func TestRecordNamedAfterItsLeaseIsRead(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		lease := sessionWithID(t, s, 7).Lease()
		key := fmt.Sprintf("%016x", lease)
		put(t, kv.Table[user]{Store: s, Prefix: "users/"}, key, user{Email: "ann"}, kv.WithLease(lease))
		table := users(s, byEmail)
		must(t, table.Build(t.Context()))
		wantKeys(t, table.Scan(t.Context(), kv.All()), key)
		wantKeys(t, table.Find(t.Context(), "email", kv.Key("ann")), key)

		mirror, err := kv.Table[user]{Store: s, Prefix: "users/"}.Mirror(t.Context())
		must(t, err)
		rev, err := s.Set(t.Context(), "users/"+key, []byte("no record"), kv.KeepLease())
		must(t, err)
		must(t, mirror.Await(t.Context(), rev))
		if all, _, err := mirror.All(); len(all) != 0 {
			t.Errorf("the Mirror keeps the overwritten record: %v, %v", all, err)
		}
	})
}
