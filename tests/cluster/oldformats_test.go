package cluster_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// These tests give data of older formats to members that nobody tells to upgrade.

// previousRelease knows the served format, but leaves a cluster in an older one.
var previousRelease = release{serves: command.ServedFormat - 1}

// inOldFormats runs a test in virtual time for each format from 1 up to last.
func inOldFormats(t *testing.T, last replkv.Format, test func(t *testing.T, old release)) {
	for format := command.Format1; format <= last; format++ {
		t.Run(fmt.Sprint("format ", format), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { test(t, release{knows: format}) })
		})
	}
}

// wantRotation gives a token ten more seconds, and its successor the rest of its hour. Below
// format 6, that ends both after ten seconds.
func wantRotation(t *testing.T, db *replkv.DB) {
	t.Helper()
	ctx := t.Context()
	setFor(t, db, "token/1", time.Hour)
	noErrors(t, errorOf(db.Update(ctx, func(tx *replkv.Tx) error {
		old, err := tx.Get("token/1")
		return errors.Join(err, tx.Set("token/1", nil, replkv.TTL(10*time.Second)), tx.Set("token/2", nil, replkv.WithLease(old.Lease)))
	})))
	time.Sleep(11 * time.Second)
	if first, second := exists(t, db, "token/1"), exists(t, db, "token/2"); first || !second {
		t.Errorf("in format %d, the old token exists: %t, and the new one: %t; want only the new one", db.Status().Format, first, second)
	}
}

// The first write follows Open directly, and one member stays down.
func TestOldClusterRaisesItself(t *testing.T) {
	inOldFormats(t, command.Format5, func(t *testing.T, old release) {
		c := newMixed(t, 3, old, slow)
		c.writes(0, "old")
		for i := range 3 {
			c.Crash(i)
		}
		c.usual = release{}
		c.Restart(0)
		c.Restart(1)
		wantRotation(t, c.DB(1))
		c.Restart(2)
		c.finds(2, "old", "token/2")
	})
}

func TestNewClusterNeedsOnlyAMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := assemble(t, 3, byMajority)
		c.Restart(0)
		c.Restart(1)
		noErrors(t, c.DB(1).Ready(t.Context()))
		if got := c.DB(1).Status().Format; got != command.ServedFormat {
			t.Errorf("the member is ready in format %d", got)
		}
		c.wantFormat(command.ServedFormat)
		if c.DB(1).Status().Lineage != [16]byte{} {
			t.Error("the cluster has a lineage, although the last initial member may have the data of an earlier one")
		}
		c.Restart(2)
		wantRotation(t, c.DB(2))
		if c.DB(1).Status().Lineage == [16]byte{} {
			t.Error("the cluster has no lineage, although all initial members have taken part")
		}
	})
}

// A member that refuses its peers must not keep them from serving, or raise their format.
func TestReleaseWithoutTheServedFormatIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := release{knows: command.ServedFormat - 1}
		c := newMixed(t, 3, old)
		c.install(release{}, 0)
		c.wantFormat(old.knows)
		c.writes(1, "old")
		wantNotDone(t, errorOf(c.DB(0).Set(t.Context(), "k", nil)), replkv.ErrNoLeader, "needs format 6")
		c.install(release{}, 1, 2)
		c.finds(0, "old")
		c.wantFormat(command.ServedFormat)
	})
}

// The first member of this release follows a leader of the previous one.
func TestRollingUpgradeRaisesTheFormat(t *testing.T) {
	for name, down := range map[string][]int{"all run": nil, "a member is down": {4}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := newMixed(t, 5, previousRelease, manual, slow)
				c.Lead(0)
				for _, i := range down {
					c.Crash(i)
				}
				c.install(release{}, 1)
				wantRotation(t, c.DB(1))
				if leader := c.Leader(); len(down) == 0 && leader != 0 {
					t.Errorf("member %d has taken the leadership without need", leader)
				}
				c.install(previousRelease, 1)
				for _, i := range down {
					c.Restart(i)
				}
				c.finds(4, "token/2")
				c.wantFormat(command.ServedFormat)
			})
		})
	}
}

// A non-voter cannot take the leadership, so it says what it waits for.
func TestNonvoterWaitsForTheFormat(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newMixed(t, 3, previousRelease, manual)
		c.writes(0, "old")
		nonvoter := c.in.Add()
		noErrors(t, errorOf(c.DB(0).AddNonvoter(t.Context(), c.in.At(nonvoter).ID, c.in.At(nonvoter).Addr)))
		c.Restart(nonvoter)
		c.WaitReady()
		c.Lead(0)
		c.Crash(2)
		c.install(release{}, nonvoter)
		db := c.DB(nonvoter)
		wantNotDone(t, errorOf(db.Set(t.Context(), "k", nil)), replkv.ErrUpgradeNeeded, "m2")
		c.finds(nonvoter, "old")
		noErrors(t, errorOf(c.Client(nonvoter, 0).Set(t.Context(), "through another member", nil)))
		wantNotDone(t, errorOf(c.Client(nonvoter).Set(t.Context(), "k", nil)), replkv.ErrNoLeader, "the leader runs an older release")
		if h := db.Status().Health; h.State != replkv.Unavailable || h.Cause != replkv.CauseFormat || !strings.Contains(h.Advice, "upgrade the voters") {
			t.Errorf("the verdict is %+v, want unavailable because of the format, with advice", h)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if err := db.Ready(ctx); !errors.Is(err, replkv.ErrUpgradeNeeded) || c.passesReadyz(nonvoter) {
			t.Errorf("Ready returns %v, want ErrUpgradeNeeded and a failing /readyz", err)
		}

		c.install(release{}, 1)
		wantRotation(t, db)
		c.Restart(2)
		c.within(nonvoter, replkv.Healthy, "")
	})
}

// A transfer of the leadership stops all writes until its target has caught up.
func TestVoterCatchesUpBeforeItTakesOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var fs *faultfs.FS
		c := newMixed(t, 5, previousRelease, manual, patient(time.Second), func(c *Cluster) {
			c.wrap = func(i int, inner disk.FS) disk.FS {
				if i != 1 {
					return inner
				}
				fs = faultfs.New(inner)
				return fs
			}
		})
		c.Lead(0)
		c.Crash(4)
		c.Stop(1)
		c.sets(0, "missed", 20, 900<<10)
		c.other[1] = release{}
		c.Restart(1)
		fs.SetFault(faultfs.Slow(800*time.Millisecond, faultfs.Of(faultfs.Sync, "/log/")))
		for end := time.Now().Add(8 * time.Second); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
			began := time.Now()
			if c.writes(2, "k"); time.Since(began) > 300*time.Millisecond {
				t.Fatalf("a write through another member has taken %v", time.Since(began))
			}
		}
		if behind := c.DB(0).Status().AppliedIndex - c.DB(1).Status().AppliedIndex; behind == 0 {
			t.Fatal("the voter has caught up too early for this test")
		}
		fs.SetFault(nil)
		c.Restart(4)
		c.wantFormat(command.ServedFormat)
	})
}

// The leases of old keys stay in memory while the disk is full, and still end. One from below format 4
// moves when the leader first records its time, which is after 10 s at the earliest.
func TestConversionWaitsForSpace(t *testing.T) {
	inOldFormats(t, command.Format4, func(t *testing.T, old release) {
		var full atomic.Bool
		c := newMixed(t, 1, old, slow, func(c *Cluster) {
			c.wrap = func(_ int, fs disk.FS) disk.FS { return scarceDisk{fs, &full} }
		})
		setFor(t, c.DB(0), "short", 20*time.Second)
		setFor(t, c.DB(0), "long", 2*time.Minute)
		end := time.Now().Add(2 * time.Minute)
		full.Store(true)
		c.install(release{}, 0)
		db := c.DB(0)
		noErrors(t, db.Ready(t.Context()))
		inMemory := hook.Inspect(db).LeasesInMemory
		time.Sleep(5 * time.Second)
		if s := db.Status(); s.Format != command.ServedFormat || !s.QuotaExceeded || inMemory() != 2 {
			t.Fatalf("format %d, full: %t, and %d leases in memory; want both there on a full disk", s.Format, s.QuotaExceeded, inMemory())
		}
		time.Sleep(25 * time.Second)
		if exists(t, db, "short") {
			t.Error("a key has outlived its TTL on a full disk")
		}
		full.Store(false)
		c.wait("the conversion", func() bool { return inMemory() == 0 })
		time.Sleep(time.Until(end) - time.Second)
		if !exists(t, db, "long") {
			t.Error("the converted key has ended early")
		}
		time.Sleep(5 * time.Second)
		if exists(t, db, "long") {
			t.Error("the converted key has outlived its TTL")
		}
	})
}

// Clients may remember revisions of each earlier restore.
func TestOldDataIsRestoredAgain(t *testing.T) {
	inOldFormats(t, command.Format5, func(t *testing.T, old release) {
		b := &membucket.Bucket{}
		source := newMixed(t, 1, old, archivedTo(b))
		source.writes(0, "old")
		source.archived()
		backup, _ := source.backup(0)
		source.Stop(0)
		restores := []func(c *Cluster) error{
			func(c *Cluster) error { return c.in.Restore(0, bytes.NewReader(backup)) },
			func(c *Cluster) error { return c.in.RestoreArchive(0, archive.Source{Bucket: b}) },
		}
		var issued replkv.Revision
		for n := range 2 * len(restores) {
			c := assemble(t, 1)
			noErrors(t, restores[n/2](c))
			c.Restart(0)
			if first := c.revision(0); first <= issued {
				t.Fatalf("restore %d begins at revision %d, but %d has been issued", n, first, issued)
			}
			c.finds(0, "old")
			wantRotation(t, c.DB(0))
			issued = c.revision(0)
			c.Stop(0)
		}
	})
}

// Such a restore has no branch point, so no new write can be restored until there is a base. The
// members that join need a while to learn that from a distant archive.
func TestNoMemberIsReadyWithoutABaseAfterAnOldArchive(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := &farBucket{delay: 300 * time.Millisecond}
		c := newMixed(t, 3, release{knows: command.Format3}, patient(time.Second), WithConfig(func(_ int, cfg *replkv.Config) {
			cfg.Archive = archive.Config{Bucket: b, RestoreEmpty: true}
		}))
		c.writes(0, "old")
		c.archived()
		c.usual = release{}
		b.SetFaults(noBases)
		c.loseDisks(0, 1, 2)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var wg sync.WaitGroup
		for i := range 3 {
			wg.Go(func() {
				if err := c.DB(i).Ready(ctx); err == nil || !strings.Contains(err.Error(), "no base") {
					t.Errorf("Ready of member %d returns %v, want an error about the base", i, err)
				}
			})
		}
		wg.Wait()
		b.SetFaults(nil)
		for i := range 3 {
			noErrors(t, c.DB(i).Ready(t.Context()))
		}
	})
}

// The previous release bootstraps such a backup without raising its format, and so gets another state.
func TestInitialMembersOfAnOldBackupNeedOneRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := newMixed(t, 1, release{knows: command.Format3})
		source.writes(0, "old")
		backup, _ := source.backup(0)
		ids := map[[16]byte]bool{}
		for _, served := range []replkv.Format{command.Format3, command.ServedFormat} {
			c := restored(t, 1, backup, func(c *Cluster) {
				c.edges = func(_ int, e *hook.Edges) { e.ServedFormat = served }
			})
			c.Restart(0)
			ids[c.DB(0).Status().Cluster] = true
		}
		if len(ids) != 2 {
			t.Error("both have the same cluster ID, so they would accept each other")
		}
	})
}
