package cluster_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// maxLatency is the wait for a processor up to which docs/sizing.md says that the defaults
// hold.
const maxLatency = 500 * time.Millisecond

// guests is the README's cluster, in applications that can be busy.
type guests struct {
	*Cluster
	latencies [3]atomic.Int64
	disks     func(int) *faultfs.FS
}

func withGuests(t *testing.T, test func(t *testing.T, c *guests)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &guests{}
		var faults Option
		faults, c.disks = withFaults()
		c.Cluster = NewCluster(t, len(c.latencies), faults, patient(time.Second), func(in *Cluster) {
			in.edges = func(i int, e *hook.Edges) {
				e.Latency = func() time.Duration { return time.Duration(c.latencies[i].Load()) }
			}
		})
		c.Quiesce()
		time.Sleep(10 * time.Second) // all members are admitted, and have connected to each other
		test(t, c)
		c.Heal()
		c.busy(0, 0, 1, 2)
	})
}

// busy makes members wait for a processor once for each sync, and for each message that they send
// or receive.
func (c *guests) busy(latency time.Duration, members ...int) {
	for _, i := range members {
		c.latencies[i].Store(int64(latency))
		c.disks(i).SetFault(faultfs.Slow(latency, faultfs.Of(faultfs.Sync, "/log/")))
	}
	for from := range c.latencies {
		for to := range c.latencies {
			c.in.Delay(from, to, time.Duration(c.latencies[from].Load()+c.latencies[to].Load()))
		}
	}
}

// replaces checks that another member leads, and commits a write, within a time.
func (c *guests) replaces(leader int, within time.Duration) {
	c.t.Helper()
	err := c.in.Await(within, func() bool {
		now, ok := c.in.LeaderNow()
		if !ok || now == leader {
			return false
		}
		_, err := c.DB(now).Set(c.t.Context(), "k", nil)
		return err == nil
	})
	if err != nil {
		c.t.Errorf("the leader was not replaced within %v", within)
	}
}

// serves checks that nothing fails for a minute after begin.
func (c *guests) serves(t *testing.T, begin func()) {
	ctx, term := t.Context(), c.DB(0).Status().Term
	var calls sync.WaitGroup
	for i := range c.Len() {
		db := c.DB(i)
		lock, err := concurrency.Acquire(ctx, db, db.Status().ID, concurrency.LockConfig{})
		if err != nil {
			t.Fatal(err)
		}
		calls.Go(func() {
			for end := time.Now().Add(time.Minute); time.Now().Before(end); {
				time.Sleep(time.Second)
				if _, err := db.Set(ctx, "k", nil); err != nil {
					t.Error(err)
				}
				probe := httptest.NewRecorder()
				if db.HealthHandler().ServeHTTP(probe, httptest.NewRequest("GET", "/readyz", nil)); probe.Code != http.StatusOK {
					t.Errorf("member %d is not ready: %s", i, probe.Body)
				}
			}
			if err := lock.Err(); err != nil {
				t.Errorf("member %d has lost its lock: %v", i, err)
			}
			lock.Release(ctx)
		})
	}
	begin()
	if calls.Wait(); c.DB(0).Status().Term != term {
		t.Errorf("the term rose from %d to %d", term, c.DB(0).Status().Term)
	}
}

func TestPeakOnAllMembers(t *testing.T) {
	withGuests(t, func(t *testing.T, c *guests) {
		c.serves(t, func() { c.busy(maxLatency, 0, 1, 2) })
		if wait := c.DB(0).Status().ProcessorWait; wait != maxLatency {
			t.Errorf("Status says %v", wait)
		}
	})
}

func TestPeakOnTheFollowers(t *testing.T) {
	withGuests(t, func(t *testing.T, c *guests) {
		c.serves(t, func() { c.busy(300*time.Millisecond, (c.Leader()+1)%3, (c.Leader()+2)%3) })
	})
}

func TestLeaderOfBusyFollowersThatHearsNothing(t *testing.T) {
	withGuests(t, func(t *testing.T, c *guests) {
		leader := c.Leader()
		db := c.DB(leader)
		c.busy(300*time.Millisecond, (leader+1)%3, (leader+2)%3)
		time.Sleep(5 * time.Second)
		if s := db.Status(); s.LeaderID != s.ID {
			t.Fatalf("the leader is %q", s.LeaderID)
		}
		c.in.Net.Isolate(c.in.At(leader).Host())
		time.Sleep(2500 * time.Millisecond) // for answers on their way, half a lease, and the lease
		if s := db.Status(); s.LeaderID == s.ID {
			t.Error("the leader hears nothing, but stays in office")
		}
	})
}

func TestLeaderThatAloneIsBusyIsReplaced(t *testing.T) {
	withGuests(t, func(t *testing.T, c *guests) {
		leader := c.Leader()
		c.busy(200*time.Millisecond, leader)
		c.replaces(leader, 10*time.Second)
	})
}

func TestSilentLeaderIsReplacedInAPeak(t *testing.T) {
	withGuests(t, func(t *testing.T, c *guests) {
		leader := c.Leader()
		c.busy(300*time.Millisecond, 0, 1, 2)
		time.Sleep(5 * time.Second)
		c.in.Net.Isolate(c.in.At(leader).Host())
		c.replaces(leader, time.Minute) // votes may be split
	})
}

func TestAllowanceEndsWithThePeak(t *testing.T) {
	withGuests(t, func(t *testing.T, c *guests) {
		c.busy(maxLatency, 0, 1, 2)
		time.Sleep(5 * time.Second)
		c.busy(0, 0, 1, 2)
		time.Sleep(10 * time.Second)
		leader := c.Leader()
		c.in.Net.Isolate(c.in.At(leader).Host())
		time.Sleep(1600 * time.Millisecond)
		for i := range c.Len() {
			if s := c.DB(i).Status(); s.LeaderID == c.in.At(leader).ID {
				t.Errorf("member %d still takes it for the leader", i)
			}
		}
	})
}

func TestBusyLeaderThatHearsNothing(t *testing.T) {
	withGuests(t, func(t *testing.T, c *guests) {
		leader := c.Leader()
		db := c.DB(leader)
		lease, err := db.Grant(t.Context(), time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		c.busy(300*time.Millisecond, 0, 1, 2)
		time.Sleep(5 * time.Second)
		c.in.Cut((leader+1)%3, leader)
		c.in.Cut((leader+2)%3, leader)
		ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second) // the allowance and an election timeout
		defer cancel()
		var calls sync.WaitGroup
		for name, call := range map[string]func() (any, error){
			"read":       func() (any, error) { return db.GetMany(ctx, "k") },
			"write":      func() (any, error) { return db.Set(ctx, "k", nil) },
			"keep-alive": func() (any, error) { return db.KeepAliveOnce(ctx, lease) },
		} {
			calls.Go(func() {
				if _, err := call(); err == nil {
					t.Errorf("a %s has succeeded", name)
				}
			})
		}
		calls.Wait()
		if s := db.Status(); s.Role == "leader" || s.Health.State != replkv.Unavailable {
			t.Errorf("it is the %s, and %v", s.Role, s.Health)
		}
		c.replaces(leader, time.Minute)
	})
}

func TestSuccessorLastsInAPeak(t *testing.T) {
	withGuests(t, func(t *testing.T, c *guests) {
		leader, term := c.Leader(), c.DB(0).Status().Term
		c.busy(maxLatency, 0, 1, 2)
		time.Sleep(5 * time.Second)
		c.in.Crash(leader)
		c.replaces(leader, 40*time.Second)
		if now := c.DB((leader + 1) % 3).Status().Term; now != term+1 {
			t.Errorf("the term rose from %d to %d", term, now)
		}
	})
}

func TestFollowerUpdatesASharedKeyInAPeak(t *testing.T) {
	withGuests(t, func(t *testing.T, c *guests) {
		leader := c.Leader()
		c.busy(150*time.Millisecond, 0, 1, 2)
		time.Sleep(5 * time.Second)
		var callers sync.WaitGroup
		for _, i := range []int{leader, (leader + 1) % 3} {
			callers.Go(func() {
				for end := time.Now().Add(time.Minute); time.Now().Before(end); {
					_, err := c.DB(i).Update(t.Context(), func(tx *replkv.Tx) error {
						tx.Get("k") // only the conflict matters
						return tx.Set("k", nil)
					})
					if err != nil {
						t.Errorf("member %d: %v", i, err)
					}
				}
			})
		}
		callers.Wait()
	})
}

// The last two replicas have no volumes, so neither may take the other one's late answer for its
// absence.
func TestShutdownKeepsTheQuorumInAPeak(t *testing.T) {
	t.Parallel()
	const peak = 300 * time.Millisecond
	for _, test := range []struct{ deadline, ownLatency time.Duration }{{time.Second, peak}, {25 * time.Second, peak}, {5 * time.Second, 0}, {25 * time.Second, 0}} {
		synctest.Test(t, func(t *testing.T) {
			var latencies [3]atomic.Int64
			bucket := &membucket.Bucket{}
			c := assemble(t, 3, patient(time.Second), WithConfig(func(_ int, cfg *replkv.Config) {
				cfg.Archive = archive.Config{Bucket: bucket, RestoreEmpty: true}
			}))
			c.in.Registry = new(cluster.Registry)
			c.edges = func(i int, e *hook.Edges) {
				e.Latency = func() time.Duration { return time.Duration(latencies[i].Load()) }
			}
			for i := range 3 {
				c.in.Registry.List(c.in.At(i).Addr, true)
				c.Restart(i)
			}
			c.WaitReady()
			c.Lead(0)
			time.Sleep(10 * time.Second)
			c.retire(2)
			latencies[0].Store(int64(peak))
			latencies[1].Store(int64(test.ownLatency))
			c.in.Delay(0, 1, peak+test.ownLatency)
			c.in.Delay(1, 0, peak+test.ownLatency)
			time.Sleep(10 * time.Second)
			ctx, cancel := context.WithTimeout(t.Context(), test.deadline)
			defer cancel()
			began := time.Now()
			if err := c.DB(1).Shutdown(ctx); !errors.Is(err, replkv.ErrNoSuccessor) || time.Since(began) > test.deadline+100*time.Millisecond {
				t.Errorf("with a deadline of %v and a latency of %v: %v after %v", test.deadline, test.ownLatency, err, time.Since(began))
			}
			c.in.At(1).Down, c.in.At(1).Out = true, true
			c.kill(0)
		})
	}
}
