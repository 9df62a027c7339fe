package kv_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// TestStarvedUpdateNamesItsConflicts lets the deadline fall into each step of an Update that always
// conflicts.
func TestStarvedUpdateNamesItsConflicts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := replkvtest.NewCluster(t, 3)
		c.Lead(0)
		c.Delay(0, 1, 2*time.Millisecond)
		c.Delay(1, 0, 2*time.Millisecond)
		for _, s := range []kv.KV{c.DB(1), c.Client(1)} {
			for limit := 300 * time.Millisecond; limit < 325*time.Millisecond; limit += 900 * time.Microsecond {
				ctx, cancel := context.WithTimeout(t.Context(), limit)
				var own error
				_, err := s.Update(ctx, func(tx *kv.Tx) error {
					own = readAndReset(tx, func() { must(t, errOnly(c.DB(0).Add(t.Context(), "views", 1))) })
					return own
				})
				cancel()
				if !errors.Is(err, context.DeadlineExceeded) || strings.Count(err.Error(), "that the transaction read changed") != 1 {
					t.Errorf("%T after %v: got %v, want a timeout that names the conflicts", s, limit, err)
				}
				if own != nil && err != own {
					t.Errorf("%T after %v: got %v, want the function's own error %v", s, limit, err, own)
				}
				if errors.Is(err, kv.ErrOutcomeUnknown) && errors.Is(err, kv.ErrConflict) {
					t.Errorf("%T after %v: %v is a conflict, although it may commit", s, limit, err)
				}
			}
		}
	})
}

// readAndReset takes some time before each of its calls.
func readAndReset(tx *kv.Tx, interfere func()) error {
	time.Sleep(2 * time.Millisecond)
	if _, err := tx.GetMany("views"); err != nil {
		return fmt.Errorf("read the views: %w", err)
	}
	interfere()
	time.Sleep(2 * time.Millisecond)
	return tx.Set("views", []byte("0"))
}
