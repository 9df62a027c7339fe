package cluster_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
)

// TestMajorityRolledBack rolls back the disks of two members, which then continue without the
// third. Once the third is back, it must stop and keep its data.
func TestMajorityRolledBack(t *testing.T) {
	sweep.Heavy(t)
	for name, test := range map[string]struct {
		lost, since int  // writes that the two forget, and that they make afterwards
		truncate    bool // the logs no longer reach back to the last common entry
		sameTerm    bool // the lost writes have the term that the two use next
	}{
		"shorter log":    {lost: 40},
		"longer log":     {lost: 3, since: 40},
		"same term":      {lost: 3, since: 40, sameTerm: true},
		"snapshot":       {lost: 200, since: 100, truncate: true},
		"later snapshot": {lost: 3, since: 200, truncate: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := assemble(t, 3, WithConfig(func(_ int, cfg *replkv.Config) {
					if test.truncate {
						cfg.SnapshotLogBytes, cfg.TrailingLogBytes = 16<<10, 24<<10
					}
				}))
				c.in.Edges = func(_ int, e *hook.Edges) { e.TrailingLogs = 8 }
				if err := c.in.Start(); err != nil {
					t.Fatal(err)
				}
				c.Lead(1)
				c.Quiesce()
				synctest.Wait()
				old := []*disk.Mem{1: disk.CrashHard(c.in.At(1).FS), 2: disk.CrashHard(c.in.At(2).FS)}
				if test.sameTerm {
					c.Lead(0)
				}
				c.sets(0, "lost", test.lost, 1000)
				c.put(0, "lost")
				time.Sleep(2 * time.Second)
				c.Crash(0)
				for i := 1; i <= 2; i++ {
					c.in.CrashTo(i, func(*disk.Mem) *disk.Mem { return old[i] })
				}
				c.Restart(1)
				c.Restart(2)
				c.put(1, "new")
				c.sets(1, "since", test.since, 1000)
				if test.truncate { // a leader repeats its first append for as long as it leads
					c.Lead(3 - c.Leader())
				}

				stopped := func(err error) bool { return err != nil && strings.Contains(err.Error(), "has lost committed writes") }
				if err := c.in.Open(0); err == nil {
					if item, err := c.DB(0).Get(t.Context(), "new"); !stopped(err) {
						t.Errorf("a linearizable read returns %q, %v", item.Value, err)
					}
					c.Crash(0)
				} else if !stopped(err) {
					t.Fatal(err)
				}
				if err := c.in.Open(0); !stopped(err) {
					t.Fatalf("after a restart: %v", err)
				}
				c.in.At(0).Out = true
				c.put(1, "later")
				r := recovered(t, disk.CrashHard(c.in.At(0).FS))
				r.Restart(0)
				r.wantPut(0, "lost")
			})
		})
	}
}
