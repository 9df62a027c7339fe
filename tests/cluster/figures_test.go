package cluster_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/replkvtest"
)

// TestStatusOfReopenedState checks the figures and the quota of a member that has not written its
// files since it was opened.
func TestStatusOfReopenedState(t *testing.T) {
	sweep.Heavy(t)
	const keys, valueBytes, quota = 100, 32 << 10, 2 << 20
	check := func(t *testing.T, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	// fill writes values that cannot be compressed, grants a lease and compacts some history.
	fill := func(t *testing.T, db *replkv.DB) replkv.Status {
		_, err := db.Grant(t.Context(), time.Hour)
		check(t, err)
		for i := range keys {
			value := make([]byte, valueBytes)
			rand.Read(value)
			_, err := db.Set(t.Context(), fmt.Sprint(i), value)
			check(t, err)
		}
		check(t, db.Compact(t.Context(), 10))
		return db.Status()
	}
	// The figures that describe the state are right even before a leader is known.
	figures := func(t *testing.T, s, want replkv.Status) {
		t.Helper()
		if s.StateBytes < keys*valueBytes*3/4 || s.StateBytes > 2*keys*valueBytes {
			t.Errorf("StateBytes is %d for %d bytes of values", s.StateBytes, keys*valueBytes)
		}
		if s.AppliedIndex < want.AppliedIndex || s.CommitIndex < s.AppliedIndex || s.LastLogIndex < s.AppliedIndex || s.Term < want.Term {
			t.Errorf("the position is wrong: %+v", s)
		}
		if s.Revision < want.Revision || s.CompactedRevision < 10 || s.SweptRevision > s.CompactedRevision || s.Leases != 1 ||
			s.MembershipIndex == 0 || len(s.Members) != len(want.Members) || s.LogBytes < 0 || s.Disk != "ok" || s.Watchers != 0 {
			t.Errorf("the state is described wrongly: %+v", s)
		}
	}
	refuses := func(t *testing.T, c *Cluster, i int) {
		t.Helper()
		db := c.DB(i)
		for end := time.Now().Add(5 * time.Second); ; time.Sleep(100 * time.Millisecond) {
			if _, err := db.Set(t.Context(), "more", nil); errors.Is(err, replkv.ErrQuota) {
				break
			} else if time.Now().After(end) {
				t.Fatalf("a write above the quota returns %v", err)
			}
		}
		c.wait("the sweep", func() bool { s := db.Status(); return s.SweptRevision == s.CompactedRevision })
		if s := db.Status(); !s.QuotaExceeded || s.QuotaBytes != quota {
			t.Errorf("the quota is described wrongly: %+v", s)
		}
	}
	limited := func(_ int, cfg *replkv.Config) { cfg.QuotaBytes = quota }

	t.Run("restart", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := NewCluster(t, 3)
			want := fill(t, c.DB(c.Leader()))
			c.Quiesce()
			logBytes := c.DB(0).Status().LogBytes
			for i := range 3 {
				c.Stop(i)
			}
			c.config = limited
			c.Restart(0)
			s, m := c.DB(0).Status(), c.DB(0).Metrics()
			figures(t, s, want)
			if s.LogBytes < logBytes || s.LogBytes > logBytes+4096 || m.Applied != 0 || m.SnapshotsInstalled != 0 {
				t.Errorf("LogBytes is %d, want about %d; the counters are %+v", s.LogBytes, logBytes, m)
			}
			c.Restart(1)
			refuses(t, c, c.Leader())
		})
	})
	t.Run("restore", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			db := replkvtest.Open(t)
			want := fill(t, db)
			var backup bytes.Buffer
			_, err := db.Backup(t.Context(), &backup)
			check(t, err)
			c := assemble(t, 1, WithConfig(limited))
			check(t, c.in.Restore(0, &backup))
			c.Restart(0)
			figures(t, c.DB(0).Status(), want)
			refuses(t, c, 0)
		})
	})
	t.Run("snapshot", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := assemble(t, 3, WithConfig(smallLogs))
			c.in.Edges = func(_ int, e *hook.Edges) { e.TrailingLogs = 1 }
			for i := range 3 {
				c.Restart(i)
			}
			c.Quiesce()
			c.Stop(2)
			missed := c.DB(2).Status().LastLogIndex + 1
			want := fill(t, c.DB(c.Leader()))
			c.wait("the log to be truncated", func() bool { return hook.Inspect(c.DB(c.Leader())).FirstIndex() > missed })
			c.config = limited
			c.Restart(2)
			c.wait("the snapshot", func() bool { return c.DB(2).Metrics().SnapshotsInstalled == 1 })
			c.WaitReady()
			s := c.DB(2).Status()
			figures(t, s, want)
			if s.LogBytes > valueBytes {
				t.Errorf("LogBytes is %d, although the snapshot has replaced the log", s.LogBytes)
			}
			c.Lead(2)
			refuses(t, c, 2)
		})
	})
}
