package cluster_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// TestMembersWithDifferentLimits raises the limits on one member. An operation that this member
// accepts must succeed, even if it exceeds the leader's own limits, and so must the other
// operations in its batch.
func TestMembersWithDifferentLimits(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		const raised = 1
		c := NewCluster(t, 3, WithConfig(func(i int, cfg *replkv.Config) {
			cfg.MaxKeyBytes, cfg.MaxValueBytes = 100, 1<<10
			if i == raised {
				cfg.MaxKeyBytes, cfg.MaxValueBytes = 64<<10, 3<<20
			}
		}))
		c.Lead(0)
		db := c.DB(raised)
		if _, err := db.Set(t.Context(), strings.Repeat("k", 64<<10), make([]byte, 3<<20)); err != nil {
			t.Errorf("a value that the called member accepts: %v", err)
		}
		if item, err := c.DB(c.Leader()).Get(t.Context(), strings.Repeat("k", 64<<10)); err != nil || len(item.Value) != 3<<20 {
			t.Errorf("through the leader: %d bytes, %v", len(item.Value), err)
		}
		var wg sync.WaitGroup
		for w := range 8 {
			wg.Go(func() {
				for i := range 10 {
					if w == 0 && i%3 == 0 {
						if _, err := db.Set(t.Context(), "large", make([]byte, 1<<20)); err != nil {
							t.Errorf("a large value: %v", err)
						}
					} else if _, err := db.Set(t.Context(), fmt.Sprint(w, i), []byte("small")); err != nil {
						t.Errorf("a small value: %v", err)
					}
				}
			})
		}
		wg.Wait()
	})
}

// TestLoweredKeyLimit checks that keys written under a higher limit can still be read and
// deleted.
func TestLoweredKeyLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit := 1000
		c := NewCluster(t, 1, WithConfig(func(_ int, cfg *replkv.Config) { cfg.MaxKeyBytes = limit }))
		ctx, long := t.Context(), func(s string) string { return strings.Repeat(s, 1000) }
		for _, s := range []string{"a", "b", "c", "d", "e", "f"} {
			if _, err := c.DB(0).Set(ctx, long(s), []byte(s)); err != nil {
				t.Fatal(err)
			}
		}
		limit = 100
		c.Stop(0)
		c.Restart(0)
		c.WaitReady()
		db := c.DB(0)
		for name, put := range map[string]func() error{
			"Set": func() error { _, err := db.Set(ctx, long("a"), nil); return err },
			"Txn": func() error {
				_, err := db.Txn(ctx, replkv.Txn{Then: []replkv.Op{replkv.SetOp(long("a"), nil)}})
				return err
			},
			"Update": func() error {
				_, err := db.Update(ctx, func(tx *replkv.Tx) error { return tx.Set(long("a"), nil) })
				return err
			},
		} {
			if err := put(); !errors.Is(err, replkv.ErrTooLarge) {
				t.Errorf("%s: %v", name, err)
			}
		}
		for name, do := range map[string]func() error{
			"Get":     func() error { _, err := db.Get(ctx, long("a")); return err },
			"GetMany": func() error { _, err := db.GetMany(ctx, long("a")); return err },
			"Delete":  func() error { _, err := db.Delete(ctx, long("b")); return err },
			"Txn": func() error {
				_, err := db.Txn(ctx, replkv.Txn{If: []replkv.Compare{replkv.Exists(long("a"))}, Then: []replkv.Op{replkv.DeleteOp(replkv.Key(long("c")))}})
				return err
			},
			"Update": func() error {
				_, err := db.Update(ctx, func(tx *replkv.Tx) error {
					_, err := tx.Get(long("a"))
					return errors.Join(err, tx.Delete(long("d")))
				})
				return err
			},
			"DeleteRange": func() error { _, err := db.DeleteRange(ctx, replkv.Key(long("e"))); return err },
		} {
			if err := do(); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
		if res, err := db.ClearRange(ctx, replkv.All()); err != nil || res.Deleted != 2 {
			t.Errorf("ClearRange: %+v, %v", res, err)
		}
	})
}

func TestErrorsNameTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := replkvtest.NewCluster(t, 1), t.Context()
		for _, db := range []kv.KV{c.DB(0), c.Client()} {
			for _, w := range []struct {
				key, value int
				want       string
			}{{1, 1<<20 + 1, "MaxValueBytes"}, {1, 5 << 20, "MaxValueBytes"}, {5000, 1, "MaxKeyBytes"}} {
				key, value := strings.Repeat("k", w.key), make([]byte, w.value)
				_, set := db.Set(ctx, key, value)
				_, txn := db.Txn(ctx, kv.Txn{Then: []kv.Op{kv.SetOp(key, value)}})
				_, update := db.Update(ctx, func(tx *kv.Tx) error { return tx.Set(key, value) })
				for _, err := range []error{set, txn, update} {
					if !errors.Is(err, kv.ErrTooLarge) || !strings.Contains(err.Error(), w.want) {
						t.Errorf("%T, %+v: %v", db, w, err)
					}
				}
			}
		}
	})
}

func TestLargeReadOnlyTxnOfAClientIsTooLarge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := replkvtest.Client(t, replkvtest.Open(t))
		for keyBytes, steps := range map[int]int{1: 200_000, 4000: 1000} {
			get := kv.GetOp(kv.Key(strings.Repeat("k", keyBytes)))
			_, err := c.Txn(t.Context(), kv.Txn{Then: slices.Repeat([]kv.Op{get}, steps)})
			if !errors.Is(err, kv.ErrTooLarge) || kv.OutcomeOf(err) != kv.OutcomeNotDone {
				t.Errorf("%d steps: got %v, want ErrTooLarge", steps, err)
			}
		}
	})
}

// TestReadsAcceptBoundsOfAnyLength uses a bound that does not fit into a request.
func TestReadsAcceptBoundsOfAnyLength(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		db := replkvtest.Open(t)
		for _, key := range []string{"m", "mn"} {
			if _, err := db.Set(ctx, key, nil); err != nil {
				t.Fatal(err)
			}
		}
		r := kv.From(strings.Repeat("m", 5<<20))
		for _, s := range []kv.KV{db, replkvtest.Client(t, db)} {
			if n, err := s.Count(ctx, r); n != 1 {
				t.Errorf("%T: Count returned %d and %v, want 1", s, n, err)
			}
			for item, err := range s.Scan(ctx, r) {
				if item.Key != "mn" {
					t.Errorf("%T: Scan yields %q and %v", s, item.Key, err)
				}
			}
			for c, err := range s.Watch(ctx, r, kv.AfterRevision(1)) {
				if err != nil || c.Events[0].Item.Key != "mn" {
					t.Errorf("%T: Watch yields %v and %v", s, c, err)
				}
				break
			}
		}
	})
}
