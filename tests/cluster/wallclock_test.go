package cluster_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// singleIfAlone turns a cluster of one member into a single store, which has no address.
func singleIfAlone(c *Cluster) {
	c.config = func(_ int, cfg *replkv.Config) {
		if c.in.Len() == 1 {
			cfg.Addr = ""
			cfg.Dial = nil
			cfg.InitialCluster = nil
			cfg.InsecurePeers = false
		}
	}
}

// skewed adds skew(i) to the wall clock of member i.
func skewed(skew func(i int) time.Duration) Option {
	return func(c *Cluster) {
		c.edges = func(i int, e *hook.Edges) { e.Now = func() time.Time { return time.Now().Add(skew(i)) } }
	}
}

// outage ends all members with end, and starts them after a while. In a cluster, it waits until
// they are ready.
func (c *Cluster) outage(end func(i int), lasts time.Duration) {
	if c.restartAll(end, lasts); c.Len() > 1 {
		c.WaitReady()
	}
}

func (c *Cluster) restartAll(end func(i int), lasts time.Duration) {
	for i := range c.Len() {
		end(i)
	}
	time.Sleep(lasts)
	for i := range c.Len() {
		c.Restart(i)
	}
}

func exists(t *testing.T, db *replkv.DB, key string) bool {
	t.Helper()
	_, err := db.Get(t.Context(), key)
	if err != nil && !errors.Is(err, replkv.ErrNotFound) {
		t.Fatal(err)
	}
	return err == nil
}

func setFor(t *testing.T, db *replkv.DB, key string, ttl time.Duration) {
	t.Helper()
	if _, err := db.Set(t.Context(), key, nil, replkv.TTL(ttl)); err != nil {
		t.Fatal(err)
	}
}

// hold sets a key with a granted lease, as a lock does.
func hold(t *testing.T, db *replkv.DB, key string, ttl time.Duration) replkv.LeaseID {
	t.Helper()
	id, err := db.Grant(t.Context(), ttl)
	if err == nil {
		_, err = db.Set(t.Context(), key, nil, replkv.WithLease(id))
	}
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// TestDowntimeCounts stops, kills and restarts stores at random. Keys end on time, and a lock
// outlasts any downtime.
func TestDowntimeCounts(t *testing.T) {
	const slack = 100 * time.Millisecond // for rounding, and for the commit that deletes a key
	for _, members := range []int{1, 3} {
		for seed := range sweep.Size[uint64](2, 40) {
			seed += sweep.Seed()
			t.Run(fmt.Sprint(members, " members, seed ", seed), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					r := rand.New(rand.NewPCG(seed, uint64(members)))
					upTo := func(d time.Duration) time.Duration { return time.Duration(r.Int64N(int64(d))) }
					c := NewCluster(t, members, patient(3*time.Second), singleIfAlone)
					for from := range members - 1 {
						c.Delay(from, from+1, 5*time.Millisecond)
						c.Delay(from+1, 0, 5*time.Millisecond)
					}
					lock := hold(t, c.DB(0), "lock", 5*time.Minute)
					var ends [][2]time.Time // the earliest and the latest end of each key
					for step := range 10 {
						for range 4 {
							began, ttl := time.Now(), time.Second+upTo([]time.Duration{time.Minute, time.Hour}[r.IntN(2)])
							setFor(t, c.DB(r.IntN(members)), fmt.Sprint(len(ends)), ttl)
							ends = append(ends, [2]time.Time{began.Add(ttl), time.Now().Add(ttl + slack)})
						}
						time.Sleep(upTo(10 * time.Second))
						if _, err := c.DB(0).KeepAliveOnce(t.Context(), lock); err != nil {
							t.Fatalf("step %d: the lock is lost: %v", step, err)
						}
						end := []func(int){c.Stop, c.Crash}[r.IntN(2)]
						switch kind := r.IntN(3); {
						case kind == 0 && members > 1:
							leader := c.Leader()
							end(leader)
							c.Restart(leader)
							c.WaitReady()
						case kind == 1: // the next start ends at any point of its first entries
							c.restartAll(end, upTo(10*time.Minute))
							c.watch("a leader", func() bool { _, ok := c.in.LeaderNow(); return ok })
							time.Sleep(upTo(40 * time.Millisecond))
							c.outage(c.Crash, upTo(10*time.Minute))
						default:
							c.outage(end, upTo(20*time.Minute))
						}
						for key, end := range ends {
							asked := time.Now()
							if found := exists(t, c.DB(r.IntN(members)), fmt.Sprint(key)); found && asked.After(end[1]) {
								t.Fatalf("step %d: key %d exists %v after its end", step, key, asked.Sub(end[0]))
							} else if !found && time.Now().Before(end[0]) {
								t.Fatalf("step %d: key %d has ended %v early", step, key, time.Until(end[0]))
							}
						}
					}
					if !exists(t, c.DB(0), "lock") {
						t.Error("the lock is lost")
					}
				})
			})
		}
	}
}

// TestFirstCallAwaitsOverdueKeys has more overdue keys than one entry deletes.
func TestFirstCallAwaitsOverdueKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 1, singleIfAlone)
		const keys = 3000
		_, err := c.DB(0).Update(t.Context(), func(tx *replkv.Tx) error {
			for i := range keys {
				if err := tx.Set(fmt.Sprint("k", i), nil, replkv.TTL(time.Minute+time.Duration(i)*time.Millisecond)); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		last, err := c.DB(0).Get(t.Context(), fmt.Sprint("k", keys-1))
		noErrors(t, err)
		c.outage(c.Stop, time.Hour)
		if _, err := c.DB(0).KeepAliveOnce(t.Context(), last.Lease); !errors.Is(err, replkv.ErrLeaseNotFound) {
			t.Errorf("a keep-alive as the first call: %v", err)
		}
		if _, err := c.DB(0).Set(t.Context(), fmt.Sprint("k", keys-1), nil, replkv.IfAbsent()); err != nil {
			t.Errorf("the first write finds the last key: %v", err)
		}
		if n, err := c.DB(0).Count(t.Context(), replkv.All()); n != 1 || err != nil {
			t.Errorf("%d keys, %v", n, err)
		}
	})
}

// TestSteadyExpiryHoldsUpNoCall has keys that end faster than a commit takes, for longer than Ready
// should wait.
func TestSteadyExpiryHoldsUpNoCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3)
		_, err := c.DB(0).Update(t.Context(), func(tx *replkv.Tx) (err error) {
			for i := 0; i < 2000 && err == nil; i++ {
				err = tx.Set(fmt.Sprint("k", i), nil, replkv.TTL(time.Minute+time.Duration(i)*10*time.Millisecond))
			}
			return err
		})
		noErrors(t, err)
		for from := range 3 {
			c.Delay(from, (from+1)%3, 20*time.Millisecond)
			c.Delay(from, (from+2)%3, 20*time.Millisecond)
		}
		c.outage(c.Stop, time.Minute)
		if !exists(t, c.DB(0), "k1500") {
			t.Error("Ready has waited for keys that ended after the outage")
		}
	})
}

// A transfer of the leadership must neither shorten nor renew a lock, whatever the new leader's clock says.
func TestLockOutlastsLeaderWhoseClockIsAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ttl = time.Minute
		var ahead atomic.Int64
		c := NewCluster(t, 3, skewed(func(i int) time.Duration { return time.Duration(int64(i/2) * ahead.Load()) }))
		c.Lead(0)
		ahead.Store(int64(time.Hour))
		began := time.Now()
		id := hold(t, c.DB(0), "lock", ttl)
		noErrors(t, errorOf(c.DB(0).KeepAliveOnce(t.Context(), id)))
		time.Sleep(10 * time.Second)
		c.Lead(2)
		c.WaitReady()
		l, err := c.DB(0).TimeToLive(t.Context(), id)
		if err != nil || l.Remaining < ttl-time.Since(began) || l.Remaining > ttl-9*time.Second {
			t.Errorf("after %v, the lock has %v of %v left, and the error is %v", time.Since(began), l.Remaining, ttl, err)
		}
	})
}

// TestLocksTrustNoClock starts a cluster with clocks that are an hour ahead. Its last leader has set
// all granted leases running.
func TestLocksTrustNoClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ahead atomic.Int64
		c := NewCluster(t, 3, skewed(func(int) time.Duration { return time.Duration(ahead.Load()) }))
		c.Lead(0)
		const ttl = time.Minute
		locks := sweep.Size(1100, 2500) // more than one entry renews
		began := time.Now()
		errs := make(chan error, locks)
		for range locks {
			go func() {
				id, err := c.DB(0).Grant(t.Context(), ttl)
				if err == nil {
					_, err = c.DB(0).KeepAliveOnce(t.Context(), id)
				}
				errs <- err
			}()
		}
		for range locks {
			if err := <-errs; err != nil {
				t.Fatal(err)
			}
		}
		setFor(t, c.DB(0), "half an hour", 30*time.Minute)
		setFor(t, c.DB(0), "two hours", 2*time.Hour)
		time.Sleep(10 * time.Second)
		c.Lead(2)
		for i := range 3 {
			c.Stop(i)
		}
		ahead.Store(int64(time.Hour))
		for i := range 3 {
			c.Restart(i)
		}
		c.WaitReady()
		if exists(t, c.DB(0), "half an hour") || !exists(t, c.DB(0), "two hours") {
			t.Error("the lead of the clock does not count as an hour of downtime")
		}
		leases, err := c.DB(0).Leases(t.Context())
		if err != nil || len(leases) != locks+1 {
			t.Fatalf("%d leases are left of %d, %v", len(leases), locks+1, err)
		}
		for _, l := range leases {
			if l.TTL == ttl && (l.Remaining < ttl-time.Since(began) || l.Remaining > ttl-9*time.Second) {
				t.Fatalf("a lock has %v left after %v", l.Remaining, time.Since(began))
			}
		}
	})
}

// TestWallClockJumps starts a store with wrong clocks.
func TestWallClockJumps(t *testing.T) {
	const year = 365 * 24 * time.Hour
	for name, tt := range map[string]struct {
		skews []time.Duration // of each start, a minute after the last
		kept  bool
	}{
		"back":             {[]time.Duration{-2 * time.Hour}, true},
		"back, then right": {[]time.Duration{-2 * time.Hour, 0, 0}, true},
		"1970, then right": {[]time.Duration{-time.Duration(946684000) * time.Second, 0, 0}, true}, // virtual time begins in 2000
		"ahead":            {[]time.Duration{2 * time.Hour}, false},
		"centuries ahead":  {[]time.Duration{290 * year, 0}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var skew atomic.Int64
				c := NewCluster(t, 1, singleIfAlone, skewed(func(int) time.Duration { return time.Duration(skew.Load()) }))
				setFor(t, c.DB(0), "token", time.Hour)
				hold(t, c.DB(0), "lock", time.Minute)
				for _, d := range tt.skews {
					c.outage(func(i int) { c.Stop(i); skew.Store(int64(d)) }, time.Minute)
					if token, lock := exists(t, c.DB(0), "token"), exists(t, c.DB(0), "lock"); token != tt.kept || !lock {
						t.Fatalf("with a clock that is off by %v: token %t, lock %t", d, token, lock)
					}
				}
				setFor(t, c.DB(0), "later", time.Minute) // the running time still advances
				for range 2 {
					time.Sleep(31 * time.Second)
					c.outage(c.Stop, 0)
				}
				if exists(t, c.DB(0), "later") {
					t.Error("a later key outlives its time")
				}
			})
		})
	}
}

func TestRestoreDoesNotCountAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 1, singleIfAlone)
		setFor(t, c.DB(0), "token", time.Hour)
		backup, _ := c.backup(0)
		c.Stop(0)
		time.Sleep(48 * time.Hour)
		c = restored(t, 1, backup, singleIfAlone)
		if err := c.in.Start(); err != nil {
			t.Fatal(err)
		}
		if c.outage(c.Stop, time.Minute); !exists(t, c.DB(0), "token") {
			t.Fatal("the age of the backup has counted")
		}
		if c.outage(c.Stop, time.Hour); exists(t, c.DB(0), "token") {
			t.Error("downtime after the restore has not counted")
		}
	})
}
