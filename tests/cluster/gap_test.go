package cluster_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
)

// These tests are about how a new leader measures the downtime, and which calls wait for it.

func TestFailoverTrustsNoWallClock(t *testing.T) {
	for name, off := range map[string]time.Duration{"ahead": 2 * time.Hour, "behind": -2 * time.Hour} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var skew atomic.Int64
				c := NewCluster(t, 3, patient(time.Second), skewed(func(i int) time.Duration { return time.Duration(int64(min(i, 1)) * skew.Load()) }))
				c.Lead(0)
				skew.Store(int64(off))
				c.Stop(2)
				end := time.Now().Add(2 * time.Minute)
				setFor(t, c.DB(0), "login", time.Until(end))
				c.Crash(0)
				time.Sleep(time.Minute)
				c.Restart(2) // its log is behind, so member 1 leads
				c.WaitReady()
				time.Sleep(time.Until(end) - time.Second)
				if !exists(t, c.DB(1), "login") {
					t.Fatal("the key has ended early")
				}
				time.Sleep(2 * time.Second)
				if exists(t, c.DB(1), "login") {
					t.Error("the key has ended late")
				}
			})
		})
	}
}

// TestFirstCallsOfTermAwaitOverdueKeys has members that keep running through an outage, with an
// entry that is committed only afterwards. Calls arrive all the time while the outage ends.
func TestFirstCallsOfTermAwaitOverdueKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const members, callers = 3, 20
		c := NewCluster(t, members, patient(time.Second))
		c.Lead(0)
		c.delayAll(5 * time.Millisecond)
		key := func(member, caller int) string { return fmt.Sprint("nonce/", member, "/", caller) }
		setFor(t, c.DB(0), "token", time.Minute)
		for i := range members * callers {
			setFor(t, c.DB(0), key(i/callers, i%callers), time.Minute)
		}
		c.in.Partition([]int{0}, []int{1}, []int{2})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := c.DB(0).Set(ctx, "in flight", nil); err == nil {
			t.Fatal("a write has succeeded without a quorum")
		}
		time.Sleep(5 * time.Minute)
		c.in.Net.Heal()

		var calls sync.WaitGroup
		var served atomic.Int64
		for i := range members {
			for caller := range callers {
				calls.Go(func() {
					if _, err := c.DB(i).Set(t.Context(), key(i, caller), nil, replkv.IfAbsent()); err != nil {
						t.Errorf("a write on member %d: %v", i, err)
					}
					served.Add(1)
				})
			}
			calls.Go(func() {
				for served.Load() < members*callers {
					calls.Go(func() {
						if _, err := c.DB(i).Get(t.Context(), "token"); !errors.Is(err, replkv.ErrNotFound) {
							t.Errorf("a read on member %d: %v", i, err)
						}
					})
					time.Sleep(2 * time.Millisecond)
				}
			})
		}
		calls.Wait()
	})
}

// TestFirstTTLCountsBeforeItIsApplied crashes all members before the followers have learned that the
// store's only key with a TTL is committed.
func TestFirstTTLCountsBeforeItIsApplied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distant(t, 3, 20*time.Millisecond)
		setFor(t, c.DB(0), "token", time.Hour)
		for i := range 3 {
			c.Crash(i)
		}
		time.Sleep(2 * time.Hour)
		c.Restart(1)
		c.Restart(2)
		if exists(t, c.DB(1), "token") {
			t.Error("the key has outlived the downtime")
		}
	})
}

// TestWriteOfMemberThatMissedTheTTLAwaitsIt cuts a member off before the store's only key with a TTL is set.
func TestWriteOfMemberThatMissedTheTTLAwaitsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distant(t, 3, 10*time.Millisecond, patient(time.Second))
		c.in.Partition([]int{0, 1}, []int{2})
		setFor(t, c.DB(0), "nonce", time.Minute)
		c.in.Partition([]int{0}, []int{1}, []int{2})
		time.Sleep(2 * time.Minute)
		for i := range 3 {
			if _, err := c.DB(i).Set(t.Context(), "other", nil); !errors.Is(err, replkv.ErrNoLeader) {
				t.Errorf("a write on member %d without a quorum: %v", i, err)
			}
		}
		c.in.Net.Heal()
		noErrors(t, errorOf(c.DB(2).Set(t.Context(), "nonce", nil, replkv.IfAbsent())))
	})
}

// TestWritesThatAwaitOverdueKeysAreInProgress checks that MaxInFlightBytes and Shutdown count them.
func TestWritesThatAwaitOverdueKeysAreInProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const writes = 20
		c := distant(t, 3, 10*time.Millisecond, WithConfig(func(_ int, cfg *replkv.Config) {
			cfg.MaxInFlightBytes = 16 << 20
		}))
		setFor(t, c.DB(0), "token", time.Hour)
		c.in.Partition([]int{0}, []int{1}, []int{2})
		time.Sleep(5 * time.Second)
		value := make([]byte, 1<<20)
		errs := make(chan error, writes)
		for range writes {
			go func() { errs <- errorOf(c.DB(2).Set(t.Context(), "large", value)) }()
		}
		synctest.Wait()
		refused := len(errs)
		if refused == 0 || refused == writes {
			t.Fatalf("%d of %d writes are refused at once", refused, writes)
		}
		c.in.Net.Heal()
		c.Stop(2)
		for i := range writes {
			if err := <-errs; (i < refused && !errors.Is(err, replkv.ErrOverloaded)) || (i >= refused && err != nil) {
				t.Errorf("write %d: %v", i, err)
			}
		}
	})
}

// TestStaleReadNeedsNoEarlierCallInTerm loses the quorum before a member has served any call under
// the last leader.
func TestStaleReadNeedsNoEarlierCallInTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3, patient(time.Second))
		c.Lead(0)
		setFor(t, c.DB(2), "token", time.Hour)
		noErrors(t, errorOf(c.DB(2).Get(t.Context(), "token")))
		noErrors(t, c.DB(0).TransferLeadership(t.Context(), c.in.At(1).ID))
		time.Sleep(time.Second)
		c.Crash(0)
		c.Crash(1)
		noErrors(t, errorOf(c.DB(2).Get(t.Context(), "token", replkv.MaxStaleness(time.Minute))))
	})
}

func TestStoreAtItsQuotaHidesOverdueKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var quota atomic.Int64
		c := NewCluster(t, 3, WithConfig(func(_ int, cfg *replkv.Config) { cfg.QuotaBytes = quota.Load() }))
		setFor(t, c.DB(0), "token", time.Hour)
		filler := make([]byte, 1<<20)
		rand.Read(filler) // so that it is not compressed
		c.store(0, "filler", filler)
		c.store(0, "more filler", filler)
		c.delayAll(5 * time.Millisecond)
		quota.Store(1 << 20)
		c.restartAll(c.Stop, 2*time.Hour)
		leader := c.Leader()
		if exists(t, c.DB(leader), "token") {
			t.Error("the key has outlived the downtime")
		}
		if _, err := c.DB(leader).Set(t.Context(), "more", nil); !errors.Is(err, replkv.ErrQuota) {
			t.Errorf("the store is not full: %v", err)
		}
	})
}

func TestDowntimeCountsAfterClockWasAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var skew atomic.Int64
		c := NewCluster(t, 1, singleIfAlone, skewed(func(int) time.Duration { return time.Duration(skew.Load()) }))
		skew.Store(int64(1000 * time.Hour))
		setFor(t, c.DB(0), "short", time.Hour)
		skew.Store(0)
		setFor(t, c.DB(0), "long", 3*time.Hour)
		c.outage(c.Crash, 2*time.Hour)
		if short, long := exists(t, c.DB(0), "short"), exists(t, c.DB(0), "long"); short || !long {
			t.Errorf("after two hours, the key of an hour exists: %t, and that of three: %t", short, long)
		}
	})
}

// TestFirstStartCountsNoDowntime has directories as v0.10.0 leaves them. The first start on one of
// them ends before an election.
func TestFirstStartCountsNoDowntime(t *testing.T) {
	for _, members := range []int{1, 3} {
		t.Run(fmt.Sprint(members, " members"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := NewCluster(t, members, singleIfAlone)
				setFor(t, c.DB(0), "token", time.Hour)
				for i := range members {
					c.Stop(i)
					noErrors(t, c.in.At(i).FS.Remove("data/counts-downtime"))
				}
				time.Sleep(48 * time.Hour)
				for i := 0; i < members && members > 1; i++ {
					c.Restart(i)
					time.Sleep(time.Minute)
					c.Stop(i)
				}
				for i := range members {
					c.Restart(i)
				}
				c.WaitReady()
				if !exists(t, c.DB(0), "token") {
					t.Fatal("the downtime of the earlier release has counted")
				}
				if c.outage(c.Crash, 2*time.Hour); exists(t, c.DB(0), "token") {
					t.Error("the next downtime has not counted")
				}
			})
		})
	}
}
