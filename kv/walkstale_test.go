package kv_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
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

// staleReads adds an option to each call that accepts one.
type staleReads struct {
	kv.Store
	option kv.ReadOption
}

func (s staleReads) Get(ctx context.Context, key string, opts ...kv.GetOption) (kv.Item, error) {
	return s.Store.Get(ctx, key, append(slices.Clip(opts), s.option)...)
}

func (s staleReads) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	return s.Store.Scan(ctx, r, append(slices.Clip(opts), s.option)...)
}

func (s staleReads) Count(ctx context.Context, r kv.Range, opts ...kv.ReadOption) (int64, error) {
	return s.Store.Count(ctx, r, append(slices.Clip(opts), s.option)...)
}

func (s staleReads) Revision(ctx context.Context, opts ...kv.ReadOption) (kv.Revision, error) {
	return s.Store.Revision(ctx, append(slices.Clip(opts), s.option)...)
}

func (s staleReads) View(ctx context.Context, fn func(*kv.ReadTx) error, opts ...kv.ReadOption) error {
	return s.Store.View(ctx, fn, append(slices.Clip(opts), s.option)...)
}

// TestNoCallMissesWhatAStaleMemberLacks writes on the leader, and at once makes each call through a
// follower that is behind.
func TestNoCallMissesWhatAStaleMemberLacks(t *testing.T) {
	jobs := func(s kv.Store) queue.Queue[int] { return queue.Queue[int]{Store: s, Prefix: "jobs/"} }
	calls := map[string]func(t *testing.T, leader, stale kv.Store){
		"Migrate": func(t *testing.T, leader, stale kv.Store) {
			load(t, users(leader, byAge), 100)
			must(t, users(stale, byAge).Migrate(t.Context(), "progress", tagged))
			for e, err := range users(leader).Scan(t.Context(), kv.All()) {
				if err != nil || len(e.Value.Tags) != 1 {
					t.Fatalf("record %s has the tags %q, want one: %v", e.Key, e.Value.Tags, err)
				}
			}
		},
		"Verify": func(t *testing.T, leader, stale kv.Store) {
			put(t, users(leader, byAge), "0", user{})
			put(t, kv.Table[user]{Store: leader, Prefix: "users/"}, "bypassed", user{})
			wantProblems(t, users(stale, byAge), "age:bypassed")
		},
		"Build and Find": func(t *testing.T, leader, stale kv.Store) {
			load(t, users(leader), 3)
			must(t, users(stale, byAge).Build(t.Context()))
			wantProblems(t, users(leader, byAge))
			written := kv.AtLeast(put(t, users(leader, byAge), "3", user{Age: 3}))
			if n, err := users(stale, byAge).Count(t.Context(), "age", kv.All(), written); n != 4 || err != nil {
				t.Errorf("Count is %d, want 4: %v", n, err)
			}
			wantKeys(t, users(stale, byAge).Find(t.Context(), "age", kv.All(), written), "0 1 2 3")
		},
		"Purge": func(t *testing.T, leader, stale kv.Store) {
			must(t, errOnly(jobs(leader).Enqueue(t.Context(), 1)))
			if n, err := jobs(stale).Purge(t.Context(), queue.Ready); n != 1 || err != nil {
				t.Errorf("Purge has deleted %d jobs, want 1: %v", n, err)
			}
		},
		"Cancel": func(t *testing.T, leader, stale kv.Store) {
			id, err := jobs(leader).Enqueue(t.Context(), 1)
			must(t, err)
			must(t, jobs(stale).Cancel(t.Context(), id))
		},
		"Work": func(t *testing.T, leader, stale kv.Store) {
			must(t, errOnly(jobs(leader).Enqueue(t.Context(), 1)))
			ctx, stop := context.WithTimeout(t.Context(), 5*time.Second)
			defer stop()
			err := jobs(stale).Work(ctx, 1, func(context.Context, *queue.Job[int]) error {
				stop()
				return nil
			})
			if ctx.Err() != context.Canceled {
				t.Errorf("Work has run no job, and returned %v", err)
			}
		},
	}
	for name, call := range calls {
		for _, remote := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/remote=", remote), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := replkvtest.NewCluster(t, 3)
					c.Lead(0)
					c.Quiesce()
					c.Delay(0, 2, 50*time.Millisecond)
					stale := staleReads{c.DB(2), kv.Local()}
					if remote {
						stale = staleReads{c.Client(2), kv.MaxStaleness(time.Minute)}
					}
					call(t, c.DB(0), stale)
				})
			})
		}
	}
}

// withoutUpdate is a wrapper with which an application forbids writes.
type withoutUpdate struct{ kv.KV }

func (withoutUpdate) Update(context.Context, func(*kv.Tx) error) (kv.Revision, error) {
	return 0, errors.New("this store is for reading")
}

func TestVerifyNeedsNoUpdate(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		load(t, users(s, byAge), 3)
		wantProblems(t, users(withoutUpdate{s}, byAge))
	})
}

func TestAtLeastCombinesWithoutAQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := replkvtest.NewCluster(t, 3)
		c.Lead(0)
		remote := c.Client(2)
		must(t, users(remote).Migrate(t.Context(), "progress", tagged))
		rev := put(t, users(remote), "0", user{})
		c.Quiesce()
		c.Partition([]int{0, 1}, []int{2})
		time.Sleep(10 * time.Second)
		must(t, users(staleReads{c.DB(2), kv.Local()}).Migrate(t.Context(), "progress", tagged)) // it has ended before
		for _, s := range []kv.KV{c.DB(2), remote} {
			for name, c := range map[string]struct {
				atLeast kv.Revision
				other   kv.ReadOption
				answers bool
			}{
				"Local":                     {rev, kv.Local(), true},
				"Local, too early":          {rev + 1, kv.Local(), false},
				"MaxStaleness":              {rev, kv.MaxStaleness(time.Hour), true},
				"MaxStaleness, too early":   {rev + 1, kv.MaxStaleness(time.Hour), false},
				"MaxStaleness, too old":     {rev, kv.MaxStaleness(time.Second), false},
				"MaxStaleness, far too old": {rev, kv.MaxStaleness(time.Microsecond), false},
			} {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				_, err := s.Get(ctx, "users/0", kv.AtLeast(c.atLeast), c.other)
				cancel()
				if (err == nil) != c.answers || errors.Is(err, kv.ErrInvalidArgument) {
					t.Errorf("%T, %s: got %v, want an answer: %v", s, name, err, c.answers)
				}
			}
		}
	})
}
