package marking

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

func succeeds(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newUsers returns a table with the record ann.
func newUsers(t *testing.T, db kv.KV) kv.IndexedTable[string] {
	t.Helper()
	users := kv.IndexedTable[string]{Store: db, Prefix: "users/", Indexes: []kv.Index[string]{{Name: "word", Values: strings.Fields}}}
	_, err := users.Set(t.Context(), "ann", "old")
	succeeds(t, err)
	return users
}

func wantCount(t *testing.T, users kv.IndexedTable[string], index, value string, want int64) {
	t.Helper()
	if n, err := users.Count(t.Context(), index, kv.Key(value)); n != want || err != nil {
		t.Errorf("index %s has %d records for %q (%v), want %d", index, n, value, err, want)
	}
}

// overtaken runs meanwhile before its first transaction.
type overtaken struct {
	kv.KV
	meanwhile func()
}

func (o *overtaken) Txn(ctx context.Context, t kv.Txn) (kv.TxnResult, error) {
	meanwhile := o.meanwhile
	o.meanwhile = func() {}
	meanwhile()
	return o.KV.Txn(ctx, t)
}

func TestIndexIsAddedBeforeTheCommit(t *testing.T) {
	set := []kv.Op{kv.SetOp("users/ann", []byte(`"new"`))}
	for _, txn := range []kv.Txn{{Then: set}, {If: []kv.Compare{kv.Exists("none")}, Else: set}} {
		synctest.Test(t, func(t *testing.T) {
			ctx := t.Context()
			db := replkvtest.Open(t)
			users := newUsers(t, db)
			users.Indexes = append(users.Indexes, kv.Index[string]{Name: "later", Values: strings.Fields})
			s := New(&overtaken{db, func() { succeeds(t, users.Build(ctx)) }}, nil, false)
			succeeds(t, s.Find(ctx, set[0].Range))
			if res, err := s.Txn(ctx, txn); err != nil || res.Succeeded != (txn.If == nil) || len(res.Results) != 1 {
				t.Errorf("Txn = %+v, %v; want the result of one Set", res, err)
			}
			for _, index := range []string{"word", "later"} {
				wantCount(t, users, index, "old", 0)
				wantCount(t, users, index, "new", 1)
			}
		})
	}
}

func TestTableIsFoundAmongManyFolders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		newUsers(t, db)
		newUsers(t, kv.Sub(db, "tenants/777/"))
		keys := []string{"users/bob"}
		for i := range 2000 {
			keys = append(keys, fmt.Sprintf("tenants/%d/users/bob", i))
		}
		s := New(db, nil, false)
		succeeds(t, s.FindImported(t.Context(), keys))
		keys = slices.DeleteFunc(keys, func(key string) bool { return !s.IsRecord(key) })
		if want := []string{"users/bob", "tenants/777/users/bob"}; !slices.Equal(keys, want) {
			t.Errorf("the records are %q, want %q", keys, want)
		}
	})
}

func TestPrefixWithAnotherSeparator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		for _, prefix := range []string{"user_", "shop/v2.user-"} {
			users := newUsers(t, db)
			users.Prefix = prefix
			_, err := users.Set(t.Context(), "ann", "old")
			succeeds(t, err)
			s := New(db, nil, false)
			succeeds(t, s.Find(t.Context(), kv.Key(prefix+"ann")))
			_, err = s.Set(t.Context(), prefix+"ann", []byte(`"new"`))
			succeeds(t, err)
			wantCount(t, users, "word", "new", 1)
		}
	})
}

// oneIndex is a caller that the member allows to read only the keys of the table users/.
type oneIndex struct{ kv.KV }

func (o oneIndex) GetMany(ctx context.Context, keys ...string) (map[string]kv.Item, error) {
	for _, key := range keys {
		if !strings.HasPrefix(key, "_index/users/") {
			return nil, kv.ErrPermissionDenied
		}
	}
	return o.KV.GetMany(ctx, keys...)
}

func TestOnlyTheMemberKnowsTheRights(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		newUsers(t, db)
		s := New(oneIndex{db}, nil, false)
		succeeds(t, s.Find(t.Context(), kv.Key("users/eu/bob")))
		if !s.IsRecord("users/eu/bob") {
			t.Error("the table was not found")
		}
	})
}

func TestDeletionInFullStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		db := replkvtest.NewCluster(t, 1, replkvtest.WithConfig(func(_ int, c *replkv.Config) { c.QuotaBytes = 1 << 20 })).DB(0)
		newUsers(t, db)
		filler := make([]byte, 512<<10)
		rand.Read(filler)
		var err error
		for i := 0; err == nil && i < 100; i++ {
			_, err = db.Set(ctx, fmt.Sprint("filler", i), filler)
			time.Sleep(time.Second) // the member measures its size periodically
		}
		if !errors.Is(err, kv.ErrQuota) {
			t.Fatalf("the store is not full: %v", err)
		}
		for _, force := range []bool{false, true} {
			s := New(db, nil, force)
			succeeds(t, s.Find(ctx, kv.Key("users/ann")))
			res, err := s.Delete(ctx, "users/ann")
			if refused := errors.Is(err, kv.ErrQuota) && strings.Contains(err.Error(), "--force"); refused == force || (res.Deleted == 1) != force {
				t.Errorf("with force %v, Delete = %+v, %v", force, res, err)
			}
		}
	})
}

// slowReads takes a second for each GetMany, and records the largest transaction.
type slowReads struct {
	kv.KV
	reads     atomic.Int64
	mostSteps int
}

func (s *slowReads) GetMany(ctx context.Context, keys ...string) (map[string]kv.Item, error) {
	s.reads.Add(1)
	time.Sleep(time.Second)
	return s.KV.GetMany(ctx, keys...)
}

func (s *slowReads) Txn(ctx context.Context, t kv.Txn) (kv.TxnResult, error) {
	s.mostSteps = max(s.mostSteps, len(t.Then))
	return s.KV.Txn(ctx, t)
}

// Each key has its own folders, and exists already, so few of the possible lists can be ruled out.
func TestSearchAmongNestedKeysIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		w := kv.NewBulkWriter(t.Context(), db)
		var keys []string
		for i := range 4000 {
			keys = append(keys, fmt.Sprintf("tenants/%d/orders/%d-a-b-c-d/items/1", i%10, i))
			succeeds(t, w.Set(keys[i], nil))
		}
		succeeds(t, w.Flush())
		newUsers(t, kv.Sub(db, "tenants/9/orders/3999-a-b-c-d/"))
		record := "tenants/9/orders/3999-a-b-c-d/users/bob"

		slow := &slowReads{KV: db}
		s := New(slow, nil, false)
		began := time.Now()
		succeeds(t, s.FindImported(t.Context(), append(keys, record)))
		if !s.IsRecord(record) {
			t.Error("the table was not found")
		}
		if reads := slow.reads.Load(); time.Since(began) > time.Duration(reads)*time.Second/4 {
			t.Errorf("%d reads have taken %v, so too few have run concurrently", reads, time.Since(began))
		}
		if slow.mostSteps > 70 {
			t.Errorf("the search has held the keys of %d requests at once", slow.mostSteps)
		}
	})
}

func TestRefusedSearchOfManyFolders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		newUsers(t, db)
		_, err := db.Set(t.Context(), "_index/tenants/1", nil)
		succeeds(t, err)
		var keys []string
		for i := range 4000 {
			keys = append(keys, fmt.Sprintf("tenants/%d-a-b-c-d/items/1", i))
		}
		slow := &slowReads{KV: oneIndex{db}}
		s := New(slow, nil, false)
		succeeds(t, s.FindImported(t.Context(), append(keys, "users/bob")))
		if !s.IsRecord("users/bob") || slow.reads.Load() > 40 {
			t.Errorf("after %d reads, the table is known: %v", slow.reads.Load(), s.IsRecord("users/bob"))
		}
	})
}
