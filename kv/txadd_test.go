package kv_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

func TestIncrementCountsAsOneStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := smallStore(t).DB(0) // allows 30 steps
		for _, s := range []kv.KV{db, replkvtest.Client(t, db)} {
			increment := func(keys int) (kv.Revision, error) {
				return s.Update(t.Context(), func(tx *kv.Tx) (err error) {
					for i := range 2 * keys {
						err = errors.Join(err, tx.Increment(fmt.Sprint(i/2), 1))
					}
					return err
				})
			}
			must(t, errOnly(increment(30)))
			refused[kv.Revision](t, kv.ErrTooLarge)(increment(31))
		}
		if got := contents(t, db); len(got) != 30 || got["0"] != "4" {
			t.Errorf("the store has %q, want 30 counters of 4", got)
		}
	})
}

func TestIncrementRefusesALongKey(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		refused[kv.Revision](t, kv.ErrTooLarge)(s.Update(t.Context(), func(tx *kv.Tx) error { return tx.Increment(strings.Repeat("k", 5000), 1) }))
	})
}

func TestIncrementNeedsBothRights(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		c := clientWithRights(t, db, func(_ context.Context, a kv.Access) error {
			denied := kv.Key("unreadable")
			if a.Kind == kv.AccessWrite {
				denied = kv.Key("unwritable")
			}
			if slices.Contains(a.Ranges, denied) {
				return errors.New("denied")
			}
			return nil
		})
		increment := func(key string) (kv.Revision, error) {
			return c.Update(t.Context(), func(tx *kv.Tx) error { return tx.Increment(key, 1) })
		}
		must(t, errOnly(increment("open")))
		refused[kv.Revision](t, kv.ErrPermissionDenied)(increment("unreadable"))
		refused[kv.Revision](t, kv.ErrPermissionDenied)(increment("unwritable"))
	})
}

// TestScanStopsBeforeAnIncrement checks that a scan depends only on the counters that it has reached.
func TestScanStopsBeforeAnIncrement(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		runs := 0
		must(t, errOnly(s.Update(t.Context(), func(tx *kv.Tx) error {
			if runs++; runs == 1 {
				must(t, errOnly(s.Set(t.Context(), "z", []byte("10"))))
			}
			return errors.Join(tx.Increment("a", 1), tx.Increment("z", 1), yields(1, tx.Scan(kv.All(), kv.Limit(1))))
		})))
		if got := contents(t, s); runs != 1 || got["z"] != "11" {
			t.Errorf("after %d runs, the store has %q", runs, got)
		}
	})
}
