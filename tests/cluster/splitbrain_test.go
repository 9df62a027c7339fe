package cluster_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/store/disk"
)

// runAlone lets each member run once with a list that has only itself, which makes it a single
// store.
func (c *listed) runAlone(members ...int) {
	c.t.Helper()
	for _, i := range members {
		c.lists[i] = peers(i)
		c.open(i)
		_, err := c.DB(i).Set(c.t.Context(), "key", []byte("value"))
		c.must(err)
		c.stop(i)
		delete(c.lists, i)
	}
}

// refusesSplit checks that member i serves only the calls that save its data.
func (c *listed) refusesSplit(i int) {
	c.t.Helper()
	db, ctx := c.DB(i), c.t.Context()
	c.wait("a verdict about two clusters", func() bool {
		h := db.Status().Health
		return h.State == replkv.Unavailable && h.Cause == replkv.CauseTwoClusters && strings.Contains(h.Advice, "--local")
	})
	brief, cancel := context.WithTimeout(ctx, 3*electionTimeout)
	defer cancel()
	_, set := db.Set(ctx, "refused", nil)
	_, get := db.Get(ctx, "key")
	_, stale := db.Get(ctx, "key", replkv.MaxStaleness(time.Hour))
	_, keep := db.KeepAliveOnce(ctx, 1)
	for _, err := range []error{set, get, stale, keep, db.Ready(brief)} {
		if !errors.Is(err, replkv.ErrNoLeader) || !strings.Contains(err.Error(), "export --local") {
			c.t.Errorf("member %d: %v", i, err)
		}
	}
	if replkv.OutcomeOf(set) != replkv.OutcomeNotDone {
		c.t.Errorf("the outcome of %v", set)
	}
	_, local := db.Get(ctx, "key", replkv.Local())
	_, backup := db.Backup(ctx, io.Discard)
	_, leases := db.Leases(ctx)
	c.must(errors.Join(local, backup, leases))
}

func TestListedSingleStoresServeNothing(t *testing.T) {
	withListed(t, 3, func(t *testing.T, c *listed) {
		c.runAlone(0, 1, 2)
		var owners atomic.Int32
		var callers sync.WaitGroup
		for i := range 3 {
			c.open(i)
			db := c.DB(i)
			callers.Go(func() {
				if _, err := db.Set(t.Context(), "lock", nil, replkv.IfAbsent()); err == nil {
					owners.Add(1)
				}
			})
		}
		if callers.Wait(); owners.Load() > 1 {
			t.Errorf("%d callers have created the same key", owners.Load())
		}
		for i := range 3 {
			c.refusesSplit(i)
		}

		c.stop(1, 2) // the operator follows the advice
		c.in.At(1).FS, c.in.At(2).FS = disk.NewMem(), disk.NewMem()
		c.open(1, 2)
		for i := range 3 {
			c.has(i, 3)
		}
	})
}

func TestStrayStoreYieldsToTheMajority(t *testing.T) {
	withListed(t, 3, func(t *testing.T, c *listed) {
		c.runAlone(0, 2)
		c.start(0, 1)
		c.has(1, 2)
		c.open(2)
		c.refusesSplit(2)
		_, err := c.DB(1).Set(t.Context(), "key", nil)
		c.must(err)

		c.stop(0) // as after a recovery: the other cluster has no quorum
		time.Sleep(3 * electionTimeout)
		if _, err := c.DB(2).Set(t.Context(), "key", nil); err == nil {
			t.Error("the stray store serves during what might be an election")
		}
		c.has(2, 1)
		c.open(0)
		c.refusesSplit(2)
		c.giveUp(2)
	})
}

func TestGrowingStoreWaitsOnlyBrieflyForSilentMembers(t *testing.T) {
	withListed(t, 3, func(t *testing.T, c *listed) {
		c.runAlone(0)
		c.Partition([]int{0}, []int{1, 2})
		c.open(0)
		ctx, cancel := context.WithTimeout(t.Context(), electionTimeout*5/4)
		defer cancel()
		_, err := c.DB(0).Set(ctx, "key", nil)
		c.must(err)
		c.Heal()
		c.open(1, 2)
		c.has(2, 3)
	})
}
