//go:build full

package recipes

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/replkvtest"
)

// TestMigrateSurvivesCrashes kills the store again and again, and removes the whole history each
// time.
func TestMigrateSurvivesCrashes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := replkvtest.NewCluster(t, 1)
		table := func() replkv.Table[string] { return replkv.Table[string]{Store: c.DB(0), Prefix: "t/"} }
		for i := range 300 {
			value := ""
			if i%100 < 3 { // together, these exceed a transaction
				value = strings.Repeat("x", 900<<10)
			}
			if _, err := table().Set(t.Context(), fmt.Sprintf("%03d", i), value); err != nil {
				t.Fatal(err)
			}
		}
		runs := 0
		for done := false; !done; runs++ {
			ctx, cancel := context.WithCancel(t.Context())
			calls := 0
			done = Migrate(ctx, table(), "migrations/1", func(s string) string {
				calls++
				if calls == 75 {
					cancel()
				}
				return s + "!"
			}) == nil
			cancel()
			c.Crash(0)
			c.Restart(0)
			c.WaitReady()
			if err := c.DB(0).Compact(t.Context(), c.DB(0).Status().Revision); err != nil || runs > 20 {
				t.Fatalf("after %d runs: %v", runs, err)
			}
		}
		for e, err := range table().Scan(t.Context(), replkv.All()) {
			if n := strings.Count(e.Value, "!"); n != 1 || err != nil || runs < 3 {
				t.Fatalf("after %d runs, record %s has been changed %d times: %v", runs, e.Key, n, err)
			}
		}
		if _, err := table().Set(t.Context(), "999", "new"); err != nil {
			t.Fatal(err)
		}
		if err := Migrate(t.Context(), table(), "migrations/1", func(s string) string { t.Errorf("a finished migration has got %q", s); return s }); err != nil {
			t.Fatal(err)
		}
	})
}
