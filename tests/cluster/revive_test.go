package cluster_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
)

// diskless runs a test on three replicas with RestoreEmpty, whose archive has the key "first".
func diskless(t *testing.T, byName bool, test func(t *testing.T, c *Cluster, b *membucket.Bucket)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := &membucket.Bucket{}
		c := assemble(t, 3, patient(time.Second), WithConfig(func(_ int, cfg *replkv.Config) {
			if cfg.Archive = (archive.Config{Bucket: b, RestoreEmpty: true}); !byName {
				cfg.InitialCluster = nil
				cfg.Peers = "m0=m0:1,m1=m1:1,m2=m2:1"
				cfg.Voters = 3
			}
		}))
		if byName {
			c.in.Registry = new(cluster.Registry)
		}
		for i := range 3 {
			if byName {
				c.in.Registry.List(c.in.At(i).Addr, true)
			}
			c.Restart(i)
		}
		c.WaitReady()
		c.writes(0, "first")
		c.archived()
		test(t, c, b)
	})
}

// loseDisks starts members again with empty directories.
func (c *Cluster) loseDisks(members ...int) {
	for _, i := range members {
		c.Crash(i)
		c.in.At(i).FS = disk.NewMem()
	}
	for _, i := range members {
		c.Restart(i)
	}
}

func TestAllDisksAreLost(t *testing.T) {
	sweep.Heavy(t)
	for name, byName := range map[string]bool{"a name": true, "a list": false} {
		t.Run(name, func(t *testing.T) {
			diskless(t, byName, func(t *testing.T, c *Cluster, b *membucket.Bucket) {
				keys := []string{"first"}
				for round := range 2 {
					lineage, began := c.DB(0).Status().Lineage, time.Now()
					c.loseDisks(0, 1, 2)
					c.says(0, "no sign of life")
					c.says(2, "m0 is turning to the archive")
					c.within(2, replkv.Healthy, "")
					c.finds(2, keys...)
					keys = append(keys, fmt.Sprint("after ", round))
					c.writes(1, keys[round+1])
					if s := c.DB(1).Status(); c.seats(1) != "m0 m1 m2" || s.Lineage == lineage || time.Since(began) < 30*time.Second {
						t.Errorf("after %v, the members %s accept writes; the lineages are %x and %x", time.Since(began), c.seats(1), lineage, s.Lineage)
					}
					c.archived()
				}
				c.Crash(0)
				c.Restart(0)
				c.settles(0, "m0 m1 m2")
				if list := timelines(t, b, 3); !list[0].Continued || !list[1].Continued || len(list[2].Rivals) > 0 {
					t.Errorf("the archive has %+v", list)
				}
			})
		})
	}
}

func TestNoRestoreBesideHiddenCluster(t *testing.T) {
	sweep.Heavy(t)
	diskless(t, true, func(t *testing.T, c *Cluster, b *membucket.Bucket) {
		isNew := func(addr string) bool { return addr >= "m3" }
		c.in.Registry.Distort(func(asker string, listed []string) []string {
			return slices.DeleteFunc(listed, func(a string) bool { return isNew(a) != isNew(asker) })
		})
		for range 3 {
			c.deploy(c.in.Add())
		}
		time.Sleep(80 * time.Second) // the cluster is idle
		c.says(3, "has left a sign of life")
		c.in.Registry.Distort(nil)
		c.settles(3, "m0 m1 m2 (m3) (m4) (m5)")
		if timelines(t, b, 1); len(b.Names(".rivals")) > 0 {
			t.Errorf("the archive has %q", b.Names(""))
		}
	})
}

func TestInitialMembersWaitForUsableArchive(t *testing.T) {
	sweep.Heavy(t)
	diskless(t, true, func(t *testing.T, c *Cluster, b *membucket.Bucket) {
		b.SetFaults(func(string, string) membucket.Fault { return membucket.Fail })
		c.loseDisks(0, 1, 2)
		c.says(0, membucket.ErrFault.Error())
		b.SetFaults(func(verb, name string) membucket.Fault {
			return map[bool]membucket.Fault{true: membucket.Hang}[verb == "get" && strings.HasSuffix(name, ".base")]
		})
		c.within(0, replkv.Unavailable, "it is restoring")
		began := time.Now()
		if c.Stop(0); time.Since(began) > time.Second {
			t.Errorf("stopping took %v", time.Since(began))
		}
		b.SetFaults(nil)

		c.edges = func(_ int, e *hook.Edges) {
			e.Failpoint = func(name string) error { return map[string]error{"restored-installed": errors.New("cut")}[name] }
		}
		c.Restart(0)
		c.within(0, replkv.Unavailable, "has stopped")
		c.Crash(0)
		for _, name := range []string{"ballast", "ballast-inodes"} { // a real disk has these
			if err := disk.WriteFile(c.in.At(0).FS, "data/"+name, nil); err != nil {
				t.Fatal(err)
			}
		}
		c.edges = nil
		c.Restart(0)
		time.Sleep(30 * time.Second)
		c.within(1, replkv.Healthy, "")
		c.finds(1, "first")
		c.archived()
		time.Sleep(20 * time.Second)
		c.settles(c.Leader(), "m0 m1 m2")
	})
}

func TestInitialMembersNeedTheSameArchive(t *testing.T) {
	diskless(t, false, func(t *testing.T, c *Cluster, _ *membucket.Bucket) {
		right := c.config
		c.config = func(i int, cfg *replkv.Config) {
			if right(i, cfg); i == 0 {
				cfg.Archive.Bucket = &membucket.Bucket{}
			}
		}
		c.loseDisks(0, 1, 2)
		time.Sleep(10 * time.Second)
		c.says(0, "m1 would restore from an archive that has been used, but this member would restore from an archive that is empty")
		c.config = right
		c.Crash(0)
		c.Restart(0)
		c.within(0, replkv.Healthy, "")
		c.finds(0, "first")
	})
}

// TestRestoreAfterLostMajority loses the last disk after the others have tried to join that member.
func TestRestoreAfterLostMajority(t *testing.T) {
	diskless(t, false, func(t *testing.T, c *Cluster, _ *membucket.Bucket) {
		c.loseDisks(0, 1)
		time.Sleep(40 * time.Second)
		c.says(0, "has not admitted")
		c.loseDisks(2)
		c.within(0, replkv.Healthy, "")
		c.finds(0, "first")
	})
}

// The first member to restore is its cluster's only voter, so it still leads when it returns.
func TestRestoredMemberReturnsAfterAnotherRestore(t *testing.T) {
	diskless(t, true, func(t *testing.T, c *Cluster, b *membucket.Bucket) {
		c.loseDisks(0, 1, 2)
		c.watch("the restore", func() bool { return c.DB(0).Status().Role == "leader" })
		c.Crash(0)
		c.in.Registry.List(c.in.At(0).Addr, false)
		c.deploy(c.in.Add())
		time.Sleep(time.Minute) // the second restore waits until the archive is quiet
		c.settles(1, "m1 m2 m3")
		c.writes(1, "second")

		c.givesUpDirectory(0)
		c.deploy(0)
		c.writes(1, "third")
		c.settles(0, "(m0) m1 m2 m3")
		c.within(1, replkv.Healthy, "")
		c.finds(0, "first", "second", "third")
	})
}
