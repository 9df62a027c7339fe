package cluster_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// These tests check that Shutdown returns an error exactly if the archive may lack a write.

// The leader and one follower die just after a write. The survivor does not know that it is committed.
func TestShutdownOfASurvivorWithAnUnappliedWrite(t *testing.T) {
	t.Run("with Voters", func(t *testing.T) {
		diskless(t, false, func(t *testing.T, c *Cluster, _ *membucket.Bucket) { stopSurvivor(t, c) })
	})
	t.Run("with fixed members", func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) { stopSurvivor(t, fixedWithArchive(t, 3)) })
	})
}

func stopSurvivor(t *testing.T, c *Cluster) {
	_, survivor := loseMajorityAfterAWrite(t, c)
	wantOrphanedWrite(t, c.in.Stop(survivor))
}

func loseMajorityAfterAWrite(t *testing.T, c *Cluster) (leader, survivor int) {
	leader = c.Leader()
	survivor, other := (leader+1)%3, (leader+2)%3
	c.Crash(other)
	c.Delay(leader, survivor, 50*time.Millisecond)
	c.writes(leader, "last")
	c.Cut(leader, survivor) // while the news of the commit is on its way
	c.Crash(leader)
	if _, err := c.DB(survivor).Get(t.Context(), "last", replkv.Local()); !errors.Is(err, replkv.ErrNotFound) {
		t.Fatalf("the survivor has applied the write: %v", err)
	}
	return leader, survivor
}

func wantOrphanedWrite(t *testing.T, err error) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), "a lost leader may have acknowledged") {
		t.Errorf("Shutdown returns %v, although only the log has a write", err)
	}
}

// With five members, the leader still sends writes to one follower after the quorum is gone. It has
// not acknowledged them, and it answers for all others in its own Shutdown.
func TestShutdownOfFiveMembersWithTheLeaderLast(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixedWithArchive(t, 5)
		c.Lead(4)
		for i := range 3 {
			noErrors(t, c.in.Stop(i))
		}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if _, err := c.DB(4).Set(ctx, "late", nil); err == nil {
			t.Fatal("a write has succeeded without a quorum")
		}
		noErrors(t, c.in.Stop(3), c.in.Stop(4))
	})
}

// The lost leader answers again, but with an empty directory, so only the survivor's log has the write.
func TestShutdownOfASurvivorBesideAnEmptyLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixedWithArchive(t, 3)
		leader, survivor := loseMajorityAfterAWrite(t, c)
		c.Heal()
		earlier := c.startEmpty(leader)
		time.Sleep(5 * time.Second)
		wantOrphanedWrite(t, c.in.Stop(survivor))
		c.Crash(leader)
		c.in.At(leader).FS = earlier[0] // for the final check
	})
}

// fixedWithArchive starts n members without Voters, and archives a write.
func fixedWithArchive(t *testing.T, n int) *Cluster {
	b := &membucket.Bucket{}
	c := assemble(t, n, manual, patient(time.Second), WithConfig(func(_ int, cfg *replkv.Config) {
		cfg.Archive = archive.Config{Bucket: b}
	}))
	for i := range n {
		c.Restart(i)
	}
	c.WaitReady()
	c.writes(0, "first")
	c.archived()
	return c
}

// A follower still applies writes while it waits for the answers of distant members.
func TestShutdownOfDistantMembersBesideWrites(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	for step := range 12 {
		rng := rand.New(rand.NewPCG(uint64(step), 0))
		synctest.Test(t, func(t *testing.T) {
			c := fixedWithArchive(t, 5)
			ctx, cancel := context.WithCancel(t.Context())
			var writers sync.WaitGroup
			defer writers.Wait()
			defer cancel()
			for i := range 5 {
				for j := range 5 {
					c.Delay(i, j, 75*time.Millisecond+time.Duration(rng.Int64N(int64(150*time.Millisecond))))
				}
				db := c.DB(i)
				writers.Go(func() {
					for ctx.Err() == nil {
						_, _ = db.Set(ctx, "k", nil) // it fails once the member stops
						time.Sleep(50 * time.Millisecond)
					}
				})
			}
			time.Sleep(time.Second + time.Duration(step)*83*time.Millisecond)
			noErrors(t, wait.All([]int{0, 1, 2, 3, 4}, c.in.Stop)...)
		})
	}
}

// The wait for a goodbye that cannot arrive must leave time to ask the leader.
func TestShortShutdownBesideASilentFollower(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixedWithArchive(t, 3)
		c.Lead(0)
		c.Cut(1, 2)
		defer c.Heal()
		c.writes(1, "last")
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		noErrors(t, c.DB(1).Shutdown(ctx))
		c.Crash(1)
	})
}
