package cluster_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/membucket"
)

func (c *Cluster) addToSum() {
	c.t.Helper()
	if _, err := c.DB(1).Add(c.t.Context(), "sum", 1); err != nil {
		c.t.Fatal(err)
	}
}

// wrongBase runs a test on a cluster whose leader m0 has uploaded a base with the sum 7 instead
// of 1. No further base arrives.
func wrongBase(t *testing.T, test func(t *testing.T, c *Cluster, b *membucket.Bucket)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := &membucket.Bucket{}
		c := NewCluster(t, 3, slow, WithConfig(func(_ int, cfg *replkv.Config) {
			cfg.Archive, cfg.HistoryAge = archive.Config{Bucket: b, Retention: 2 * time.Minute}, -1
		}))
		c.in.Planted = true
		c.Lead(0)
		c.addToSum()
		base := c.archived().Base
		if err := hook.Inspect(c.DB(0)).Plant("sum", "7"); err != nil {
			t.Fatal(err)
		}
		c.writes(0, "unrelated")
		if time.Sleep(65 * time.Second); c.archived().Base == base {
			t.Fatal("there is no new base after half the retention")
		}
		b.SetFaults(noBases)
		test(t, c, b)
	})
}

func (c *Cluster) outvote(i int) {
	c.t.Helper()
	if err := c.DB(i).Scrub(c.t.Context()); !errors.Is(err, replkv.ErrCorrupt) {
		c.t.Fatalf("the scrub has returned %v", err)
	}
	c.within(i, replkv.Degraded, "may have a wrong value")
}

func TestOtherChainTriesOlderBase(t *testing.T) {
	wrongBase(t, func(t *testing.T, c *Cluster, b *membucket.Bucket) {
		c.Lead(1)
		c.kill(0)
		c.addToSum()
		c.wantRestored(archive.Source{Bucket: b}, c.archived().Newest.Revision)
	})
}

func TestNewLeaderReplacesDoubtedBase(t *testing.T) {
	wrongBase(t, func(t *testing.T, c *Cluster, b *membucket.Bucket) {
		c.outvote(0)
		c.Lead(1)
		c.wait("the mark", func() bool { return len(timelines(t, b, 1)[0].Problems) > 0 })
		c.kill(0) // only the archive knows
		if _, err := replkv.VerifyArchive(t.Context(), archive.Source{Bucket: b}, t.TempDir()); !errors.Is(err, replkv.ErrCorrupt) {
			t.Errorf("with the wrong base: %v", err)
		}
		b.SetFaults(nil)
		for began := time.Now(); len(timelines(t, b, 1)[0].Problems) > 0; time.Sleep(time.Second) {
			if time.Since(began) > time.Minute {
				t.Fatal("the leader has added no base")
			}
		}
		c.wantRestored(archive.Source{Bucket: b}, c.archived().Newest.Revision)
	})
}

func TestShutdownWithDoubtedBase(t *testing.T) {
	wrongBase(t, func(t *testing.T, c *Cluster, b *membucket.Bucket) {
		c.outvote(0)
		var errs []error
		for i := range 3 {
			errs = append(errs, c.DB(i).Shutdown(t.Context()))
			c.in.At(i).Down = true
		}
		if err := errors.Join(errs...); err == nil || !strings.Contains(err.Error(), "may have a wrong value") {
			t.Errorf(`the members' Shutdown calls returned %v, want an error containing "may have a wrong value"`, errs)
		}
		if got, err := cluster.RestoreArchive(t.Context(), archive.Source{Bucket: b}); err != nil || string(got.Items[0].Value) != "1" {
			t.Errorf("the restore has %+v and the error %v", got, err)
		}
	})
}
