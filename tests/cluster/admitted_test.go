package cluster_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
)

// TestRestoreInDirectoryOfLostCluster restores in a directory that the lost cluster's owner record names, but that has no
// data. That happens if a cluster is lost just after it has admitted a member.
func TestRestoreInDirectoryOfLostCluster(t *testing.T) {
	sweep.Heavy(t)
	t.Run("its child", func(t *testing.T) { restoreInAdmittedDirectory(t, 0) })
	t.Run("its grandchild", func(t *testing.T) { restoreInAdmittedDirectory(t, 1) })
}

// restoreInAdmittedDirectory first lets some restores happen in other directories.
func restoreInAdmittedDirectory(t *testing.T, between int) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := &membucket.Bucket{}
		c := assemble(t, 3, patient(time.Second), WithConfig(func(_ int, cfg *replkv.Config) {
			cfg.Archive = archive.Config{Bucket: b, RestoreEmpty: true}
			cfg.InitialCluster = nil
			cfg.Peers = "m0=m0:1,m1=m1:1,m2=m2:1"
			cfg.Voters = 3
		}))
		c.Restart(0)
		admitted := disk.Crash(c.in.At(0).FS, 0)
		c.Restart(1)
		c.Restart(2)
		c.WaitReady()
		c.writes(0, "first")
		c.archived()
		for range between {
			c.loseDisks(0, 1, 2)
			c.says(0, "no sign of life")
			c.within(2, replkv.Healthy, "")
			c.writes(0, "between")
			c.archived()
		}

		for i, fs := range []*disk.Mem{admitted, disk.NewMem(), disk.NewMem()} {
			c.Crash(i)
			c.in.At(i).FS = fs
		}
		for i := range 3 {
			c.Restart(i)
		}
		c.says(0, "no sign of life")
		c.within(2, replkv.Healthy, "")
		c.settles(0, "m0 m1 m2")
		for range 3 { // each leader must find the new timeline
			c.writes(c.Leader(), "next")
			c.archived()
			if list := timelines(t, b, between+2); !list[0].Continued || len(b.Names(".rivals")) > 0 {
				t.Fatalf("the archive has %+v", list)
			}
			leader := c.Leader()
			c.Crash(leader)
			c.Restart(leader)
			c.settles(leader, "m0 m1 m2")
		}
		c.loseDisks(0, 1, 2)
		c.says(0, "no sign of life")
		c.within(2, replkv.Healthy, "")
		c.finds(2, "first", "next")
	})
}
