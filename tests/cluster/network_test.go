package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// TestFollowersLearnOfEachCommit reads on the followers right after each write, for longer than
// several streams last.
func TestFollowersLearnOfEachCommit(t *testing.T) {
	sweep.Heavy(t)
	for _, c := range []struct {
		members, tripsOfGet int
		roundTrip           time.Duration
	}{{3, 1, 2 * time.Millisecond}, {3, 1, 80 * time.Millisecond}, {5, 2, 80 * time.Millisecond}} {
		t.Run(fmt.Sprint(c.members, " members at ", c.roundTrip), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := distant(t, c.members, c.roundTrip)
				// The window of appends adapts to a new distance when the first entry is acknowledged.
				cluster.store(0, "key", nil)
				want := time.Duration(c.tripsOfGet)*c.roundTrip + 10*time.Millisecond
				for i := range 200 {
					time.Sleep(150 * time.Millisecond)
					_, err := cluster.DB(0).Set(t.Context(), "key", nil)
					noErrors(t, err)
					began := time.Now()
					exists(t, cluster.DB(1+i%2), "key")
					if took := time.Since(began); took > want {
						t.Errorf("Get %d takes %v, want at most %v", i, took, want)
					}
				}
			})
		})
	}
}

// TestReadsOfFiveMembersOverlap lets Gets arrive at random. Each takes two round trips, which must
// not count as the distance.
func TestReadsOfFiveMembersOverlap(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		const roundTrip = 80 * time.Millisecond
		c := distant(t, 5, roundTrip)
		random := rand.New(rand.NewPCG(1, 2))
		var wg sync.WaitGroup
		for i := range 150 {
			time.Sleep(time.Duration(random.ExpFloat64() * float64(100*time.Millisecond)))
			wg.Go(func() {
				began := time.Now()
				_, err := c.DB(1).Revision(t.Context())
				if took := time.Since(began); err != nil || took > roundTrip*5/2 {
					t.Errorf("read %d takes %v with the error %v, want about two round trips", i, took, err)
				}
			})
		}
		wg.Wait()
	})
}

func TestUpdatesAreFairAtAnyDistance(t *testing.T) {
	sweep.Heavy(t)
	for _, c := range []struct {
		name      string
		members   int
		roundTrip time.Duration
		near      bool // member 1 is beside the leader
	}{
		{"three regions", 3, 70 * time.Millisecond, false},
		{"three continents", 3, 150 * time.Millisecond, false},
		{"five regions", 5, 70 * time.Millisecond, false},
		{"one distant member", 3, 70 * time.Millisecond, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := distant(t, c.members, c.roundTrip)
				if c.near {
					cluster.spread(2, 2*time.Millisecond)
				}
				done := make([]int, c.members)
				cluster.increment(t, 3, 200*c.roundTrip, done) // which fails the test if an Update times out
				if slices.Min(done) < 10 {
					t.Errorf("the members have made %v commits, want at least 10 each", done)
				}
			})
		})
	}
}

// TestWinnerWaitsOnlyWhileThatHelps has a loser beside the leader, and a distant member that makes
// no calls. Sets on the leader make each run of the loser fail.
func TestWinnerWaitsOnlyWhileThatHelps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distant(t, 3, 150*time.Millisecond)
		c.spread(2, 2*time.Millisecond)
		update := func(ctx context.Context, db *replkv.DB, during func()) error {
			_, err := db.Update(ctx, func(tx *replkv.Tx) error {
				if _, err := tx.Get("key"); err != nil && !errors.Is(err, replkv.ErrNotFound) {
					return err
				}
				during()
				return tx.Set("other", nil)
			})
			return err
		}
		losing, stop := context.WithCancel(t.Context())
		lost := make(chan error)
		go func() {
			lost <- update(losing, c.DB(1), func() { c.DB(0).Set(losing, "key", nil) })
		}()
		var slowest time.Duration
		for range 10 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			began := time.Now()
			if err := update(ctx, c.DB(0), func() {}); err != nil {
				t.Error(err)
			}
			cancel()
			slowest = max(slowest, time.Since(began))
		}
		stop()
		if err := <-lost; !errors.Is(err, context.Canceled) {
			t.Errorf("the loser returns %v, want it to lose until it is canceled", err)
		}
		if slowest > 100*time.Millisecond {
			t.Errorf("the leader's slowest Update takes %v, want at most 100ms", slowest)
		}
	})
}

func TestNoticeFollowsASlowAppend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disks [3]*faultfs.FS
		c := distant(t, 3, 2*time.Millisecond, func(c *Cluster) {
			c.wrap = func(i int, under disk.FS) disk.FS {
				disks[i] = faultfs.New(under)
				return disks[i]
			}
		})
		for _, fs := range disks[1:] {
			fs.SetFault(faultfs.Slow(400*time.Millisecond, faultfs.Of(faultfs.Sync, "/log/")))
			defer fs.SetFault(nil)
		}
		_, err := c.DB(0).Set(t.Context(), "key", nil)
		noErrors(t, err)
		began := time.Now()
		exists(t, c.DB(1), "key")
		if took := time.Since(began); took > 10*time.Millisecond {
			t.Errorf("a Get on a follower takes %v, want one round trip", took)
		}
	})
}

// TestTransferAddsNoRoundTrip shuts the leader down while the followers write. The writes pause for
// the vote, the new leader's first request, and its first entries.
func TestTransferAddsNoRoundTrip(t *testing.T) {
	sweep.Heavy(t)
	const roundTrip = 20 * time.Millisecond
	slowSyncs := func(c *Cluster) {
		c.wrap = func(_ int, under disk.FS) disk.FS {
			fs := faultfs.New(under)
			fs.SetFault(faultfs.Slow(time.Millisecond, faultfs.Of(faultfs.Sync, "/log/")))
			return fs
		}
	}
	var pauses []time.Duration
	for seed := range uint64(7) {
		synctest.Test(t, func(t *testing.T) {
			c := distant(t, 3, roundTrip, slowSyncs)
			pauses = append(pauses, pauseOfShutdown(t, c, rand.New(rand.NewPCG(seed, 2))))
		})
	}
	slices.Sort(pauses)
	if pauses[5] > 4*roundTrip {
		t.Errorf("the writes have paused for %v, want at most four round trips in all cases but one", pauses)
	}
}

// pauseOfShutdown returns the longest time between two successful writes, which arrive at random.
func pauseOfShutdown(t *testing.T, c *Cluster, random *rand.Rand) (pause time.Duration) {
	began := time.Now()
	ended := make([]time.Duration, 160)
	var wg sync.WaitGroup
	wg.Go(func() {
		for i := range ended {
			wg.Go(func() {
				if _, err := c.DB(1+i%2).Set(t.Context(), "key", nil); err != nil {
					t.Error(err)
				}
				ended[i] = time.Since(began)
			})
			time.Sleep(time.Duration(random.ExpFloat64() * float64(5*time.Millisecond)))
		}
	})
	time.Sleep(300 * time.Millisecond)
	c.Stop(0)
	wg.Wait()
	slices.Sort(ended)
	for i := range ended[1:] {
		pause = max(pause, ended[i+1]-ended[i])
	}
	return pause
}

// TestMadeUpAnswerConfirmsNoRead cuts the leader off just after a write, while it answers raft's
// probes itself.
func TestMadeUpAnswerConfirmsNoRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distant(t, 3, 2*time.Millisecond)
		var wg sync.WaitGroup
		for range 10 { // entries in a row leave raft with a wake-up for which it has nothing to send
			wg.Go(func() {
				if _, err := c.DB(0).Set(t.Context(), "key", nil); err != nil {
					t.Error(err)
				}
			})
			time.Sleep(time.Millisecond / 2)
		}
		wg.Wait()
		c.Partition([]int{0}, []int{1, 2})
		defer c.Heal()
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		if _, err := c.DB(0).Get(ctx, "key"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a Get on the isolated leader returns %v, want a timeout", err)
		}
	})
}
