package cluster_test

import (
	"bytes"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
)

// Each test in this file checks once that a decision of package condition takes effect.

// damageValue flips a bit in the stored value of one key, and has a scrub find that.
func (c *Cluster) damageValue(i int, key string) {
	c.t.Helper()
	synctest.Wait()
	fs := c.in.At(i).FS
	for _, name := range c.filesLike(i, values) {
		b, _ := disk.ReadFile(fs, name, 1<<30)
		if at := bytes.Index(b, cluster.ValueOf(key)[100:120]); at >= 0 {
			if err := cluster.Flip(fs, name, int64(at)*8); err != nil {
				c.t.Fatal(err)
			}
		}
	}
	if err := c.DB(i).Scrub(c.t.Context()); !errors.Is(err, replkv.ErrCorrupt) {
		c.t.Fatalf("Scrub: %v, want ErrCorrupt", err)
	}
}

// setSmall sets a key to plant. Its value is in a table, so that damage to a value file does not
// affect it.
func (c *Cluster) setSmall() string {
	c.t.Helper()
	if _, err := c.DB(c.Leader()).Set(c.t.Context(), "balance", []byte("100")); err != nil {
		c.t.Fatal(err)
	}
	c.WaitReady()
	c.in.Planted = true
	return "balance"
}

func (c *Cluster) wantBalance(members ...int) {
	c.t.Helper()
	for _, i := range members {
		if item, err := c.DB(i).Get(c.t.Context(), "balance", replkv.Local()); err != nil || string(item.Value) != "100" {
			c.t.Errorf("member %d has lost the right value: %q, %v", i, item.Value, err)
		}
	}
}

// TestDamagedMemberBreaksTie has one member with a wrong value, and one that cannot read another
// key of the same slice.
func TestDamagedMemberBreaksTie(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := seasoned(t, 3)
		c.Lead(0)
		c.plant(2, c.setSmall())
		c.damageValue(1, coldKey(7))
		c.wantRepaired(2)
		c.wantRepaired(1)
		c.wantBalance(0, 1, 2)
	})
}

// TestOnlyRightCopyOutlastsDamage damages the only right member while the third is down. Nobody has
// scrubbed before.
func TestOnlyRightCopyOutlastsDamage(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := seasoned(t, 3)
		c.Lead(0)
		key := c.setSmall()
		c.Stop(2)
		c.plant(0, key)
		c.damageValue(1, coldKey(7))
		<-time.After(100 * electionTimeout)
		c.wantBalance(1)
		if s := c.DB(1).Status(); s.Repair.Repairs > 0 || s.Comparison.Difference == nil || s.Health.State != replkv.Degraded {
			t.Fatalf("member 1 has repair %+v, comparison %+v, health %v, want no repairs, a difference and degraded health",
				s.Repair, s.Comparison, s.Health)
		}
		c.Restart(2)
		c.wantRepaired(0)
		c.wantRepaired(1)
		c.wantBalance(0, 1, 2)
		for i := range 2 {
			if kept := cluster.Kept(c.in.At(i).FS); len(kept) != 1 {
				t.Errorf("member %d was part of the dispute, and has kept %v", i, kept)
			}
		}
	})
}

// TestCopyHasNoVoteOfItsOwn has a wrong leader send its state as a snapshot. The copy must not
// outvote the right member, also after a restart.
func TestCopyHasNoVoteOfItsOwn(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := seasoned(t, 3)
		c.Lead(0)
		key := c.setSmall()
		c.Stop(2)
		c.Lead(1) // ends the appends that wait for member 2
		c.Lead(0)
		for range 3 * coldKeys {
			if _, err := c.DB(0).Set(t.Context(), coldKey(0), cluster.ValueOf(coldKey(0))); err != nil {
				t.Fatal(err)
			}
		}
		c.WaitReady()
		c.plant(0, key)
		c.Restart(2)
		c.wait("a snapshot", func() bool { return c.DB(2).Metrics().SnapshotsInstalled > 0 })
		for range 2 {
			c.WaitReady()
			if err := c.DB(1).Scrub(t.Context()); err == nil || !strings.Contains(err.Error(), "no majority") {
				t.Fatalf("Scrub: %v", err)
			}
			<-time.After(20 * electionTimeout)
			c.wantBalance(1)
			c.Crash(2)
			c.Restart(2)
		}
		if err := hook.Inspect(c.DB(1)).Plant(key, "wrong on 0"); err != nil { // for the final check
			t.Fatal(err)
		}
	})
}

// TestDamagedStateStaysUntilCompared repairs a member while the third is down.
func TestDamagedStateStaysUntilCompared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := seasoned(t, 3)
		c.Lead(0)
		c.Stop(2)
		c.damageValue(1, coldKey(7))
		c.wantRepaired(1)
		const replaced = "damaged-state-*/" + values
		if len(c.filesLike(1, replaced)) == 0 {
			t.Fatal("the damaged state is gone, although the voters have not been compared")
		}
		c.Restart(2)
		c.wait("the damaged state to be deleted", func() bool {
			return len(c.filesLike(1, "*-*/"+values))+len(c.filesLike(1, "uncompared")) == 0
		})
	})
}

// TestUnusableLeaderGivesWay elects a member without a state, beside one with a damaged old log
// entry.
func TestUnusableLeaderGivesWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := seasoned(t, 3)
		c.Lead(0)
		c.Stop(2)
		c.in.Partition()
		go c.DB(0).Set(t.Context(), "only in the log of 0", nil)
		synctest.Wait()
		c.Stop(0)
		c.in.Net.Heal()
		c.damage(0, manifests)
		if err := cluster.Flip(c.in.At(1).FS, c.filesLike(1, logs)[0], 2000*8); err != nil {
			t.Fatal(err)
		}
		if err := c.DB(1).Scrub(t.Context()); !errors.Is(err, replkv.ErrCorrupt) {
			t.Fatalf("Scrub: %v, want ErrCorrupt", err)
		}
		c.Restart(0)
		c.wantRepaired(0)
		c.wantRepaired(1)
	})
}

// scarceDisk reports little free space while full is set.
type scarceDisk struct {
	disk.FS
	full *atomic.Bool
}

func (d scarceDisk) Unwrap() disk.FS { return d.FS }

func (d scarceDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	if d.full.Load() {
		return vfs.DiskUsage{TotalBytes: 1 << 30, UsedBytes: 1<<30 - 1<<20, AvailBytes: 1 << 20}, nil
	}
	return vfs.DiskUsage{}, vfs.ErrUnsupported
}

// TestFullDiskNeitherLeadsNorIsPromoted fills the disks of the leader, of one follower and of a
// non-voter.
func TestFullDiskNeitherLeadsNorIsPromoted(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		var full [6]atomic.Bool
		c := NewCluster(t, 5, patient(time.Second), func(c *Cluster) {
			c.wrap = func(i int, fs disk.FS) disk.FS { return scarceDisk{fs, &full[i]} }
		})
		c.Lead(0)
		nonvoter := c.addNonvoter()
		for _, i := range []int{0, 1, nonvoter} {
			full[i].Store(true)
		}
		c.wait("a leader with space", func() bool { i, ok := c.in.LeaderNow(); return ok && i > 1 })
		<-time.After(10 * electionTimeout)
		db := c.DB(c.Leader())
		if _, err := db.Set(t.Context(), "k", nil); err != nil {
			t.Fatal(err)
		}
		if err := db.TransferLeadership(t.Context(), c.in.At(1).ID); !errors.Is(err, replkv.ErrUnsafeChange) {
			t.Errorf("a transfer to a full disk: %v", err)
		}
		if _, err := db.Promote(t.Context(), c.in.At(nonvoter).ID); err == nil || !strings.Contains(err.Error(), "disk") {
			t.Errorf("the promotion of a full disk: %v", err)
		}
	})
}
