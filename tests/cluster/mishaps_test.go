package cluster_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// This file has restores that go wrong in part. The next one must still work.

func TestAvoidedBaseIsNotCountedOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &membucket.Bucket{}
		a := archive.Config{Bucket: b, Retention: time.Minute}
		life(t, a, func(db *replkv.DB) {
			countLife(t, 1)(db)
			if _, err := db.Set(t.Context(), "k", nil); err != nil {
				t.Fatal(err)
			}
			time.Sleep(a.Retention) // a base is due after half of that
		})
		bases := b.Names(".base")
		b.Write(bases[len(bases)-1], []byte("damaged"))
		time.Sleep(2 * a.Retention)
		b.SetFaults(noBases)
		life(t, a, func(db *replkv.DB) {
			if time.Sleep(5 * time.Second); db.Status().Health.State == replkv.Healthy {
				t.Error("it is healthy without a base of its own")
			}
		})
		b.SetFaults(nil)
		life(t, a, countLife(t, 2))
	})
}

// TestSurvivorOfRestoreWithoutData loses a restored cluster before its first chunk, so the next one
// begins at the same point.
func TestSurvivorOfRestoreWithoutData(t *testing.T) {
	sweep.Heavy(t)
	diskless(t, true, func(t *testing.T, c *Cluster, b *membucket.Bucket) {
		b.SetFaults(func(verb, name string) membucket.Fault {
			return map[bool]membucket.Fault{true: membucket.Fail}[verb == "put" && strings.Contains(name, "/log/")]
		})
		c.loseDisks(0, 1, 2)
		time.Sleep(30 * time.Second)
		c.WaitReady()
		c.writes(0, "second")
		c.kill(1, 2)
		c.DB(0).Close()
		c.in.At(0).Down = true
		b.SetFaults(nil)
		c.in.Registry.List(c.in.At(1).Addr, false)
		c.in.Registry.List(c.in.At(2).Addr, false)
		for range 3 {
			c.deploy(c.in.Add())
		}
		c.within(3, replkv.Healthy, "")
		c.refuses(0, replkv.ErrWrongCluster, "has taken the place of this one")
		c.in.At(0).Out = true
		c.wantRestored(archive.Source{Bucket: b}, c.archived().Newest.Revision)
	})
}

// TestClaimOfFailedBootstrap has the bucket fail right after an initial member's claim. Then the
// old members return.
func TestClaimOfFailedBootstrap(t *testing.T) {
	sweep.Heavy(t)
	diskless(t, true, func(t *testing.T, c *Cluster, b *membucket.Bucket) {
		var claimed atomic.Bool
		for i := range 3 {
			c.Crash(i)
			c.in.Registry.List(c.in.At(i).Addr, false)
		}
		b.SetFaults(func(verb, name string) membucket.Fault {
			fails := claimed.Load()
			claimed.Store(fails || verb == "put" && strings.HasSuffix(name, ".json"))
			return map[bool]membucket.Fault{true: membucket.Fail}[fails]
		})
		for range 3 {
			c.deploy(c.in.Add())
		}
		c.within(3, replkv.Unavailable, membucket.ErrFault.Error())
		for i := range 3 {
			c.deploy(i)
		}
		time.Sleep(10 * time.Second)
		b.SetFaults(nil)
		time.Sleep(35 * time.Second) // they wait whether that restore elects a leader
		c.writes(0, "later")
		time.Sleep(20 * time.Second)
		c.within(c.Leader(), replkv.Healthy, "")
		c.wantRestored(archive.Source{Bucket: b}, c.archived().Newest.Revision)
	})
}

func TestDamagedClaimIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &membucket.Bucket{}
		life(t, archive.Config{Bucket: b}, countLife(t, 1))
		b.SetFaults(func(verb, name string) membucket.Fault {
			return map[bool]membucket.Fault{true: membucket.Garble}[verb == "put" && strings.HasSuffix(name, ".json")]
		})
		life(t, archive.Config{Bucket: b}, func(db *replkv.DB) {
			countLife(t, 2)(db)
			b.SetFaults(nil)
			time.Sleep(20 * time.Second)
		})
		life(t, archive.Config{Bucket: b}, countLife(t, 3))
	})
}
