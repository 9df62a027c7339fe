package kv_test

import (
	"context"
	"iter"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// localReads scans a member's own state, and reports that state's revision.
type localReads struct{ kv.Store }

func (s localReads) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	return s.Store.Scan(ctx, r, append(slices.Clip(opts), kv.Local())...)
}

func (s localReads) Revision(ctx context.Context, _ ...kv.ReadOption) (kv.Revision, error) {
	return s.Store.Revision(ctx, kv.Local())
}

// laggingFollower returns a follower that has the record "b", and is about to get the later ones.
func laggingFollower(t *testing.T, later ...string) kv.Store {
	c := replkvtest.NewCluster(t, 3)
	c.Lead(0)
	put(t, users(c.DB(0), byAge), "b", user{})
	c.Quiesce()
	c.Delay(0, 2, 50*time.Millisecond)
	for _, key := range later {
		put(t, users(c.DB(0), byAge), key, user{})
	}
	wantKeys(t, users(c.DB(2)).Scan(t.Context(), kv.All(), kv.Local()), "b")
	return c.DB(2)
}

func TestClearRangeThroughStaleReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := laggingFollower(t, "a", "c")
		res, err := kv.ClearRange(t.Context(), localReads{db}, kv.Prefix("users/"))
		if res.Deleted != 3 || err != nil {
			t.Errorf("ClearRange has deleted %d of 3 keys: %v", res.Deleted, err)
		}
		wantKeys(t, users(db).Scan(t.Context(), kv.All()), "")
	})
}

func TestClearThroughStaleReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := laggingFollower(t, "c", "d")
		must(t, users(localReads{db}, byAge).Clear(t.Context()))
		wantKeys(t, users(db).Scan(t.Context(), kv.All()), "")
	})
}
