package cluster_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
)

// plant changes a value on one member, with valid checksums.
func (c *Cluster) plant(i int, key string) {
	c.t.Helper()
	if err := errors.Join(c.DB(i).Ready(c.t.Context()), hook.Inspect(c.DB(i)).Plant(key, fmt.Sprint("wrong on ", i))); err != nil {
		c.t.Fatal(err)
	}
}

// TestScrubFindsChangedValue checks that a scrub on any member finds the wrong one, which serves
// the right value or nothing from then on, and keeps its old state.
func TestScrubFindsChangedValue(t *testing.T) {
	sweep.Heavy(t)
	for name, roles := range map[string][2]int{"leader": {0, 0}, "follower": {1, 1}, "leader, by a follower": {0, 1}, "follower, by the other": {1, 2}} {
		if !sweep.Tries(roles[1], 2) { // the leader finds itself, and a follower finds the other
			continue
		}
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := seasoned(t, 3)
				c.in.Planted = true
				victim, scrubber := (c.Leader()+roles[0])%3, (c.Leader()+roles[1])%3
				// The key is in the third slice, and the keys before it keep changing.
				for i := 0; i < 2500; i += 100 {
					var puts []replkv.Op
					for k := range 100 {
						puts = append(puts, replkv.SetOp(fmt.Sprint("many/", i+k), nil))
					}
					if _, err := c.DB(0).Txn(t.Context(), replkv.Txn{Then: append(puts, replkv.SetOp("quiet", []byte("right")))}); err != nil {
						t.Fatal(err)
					}
				}
				c.plant(victim, "quiet")
				stop := c.load(-1)
				defer stop()
				err := c.DB(scrubber).Scrub(t.Context())
				if !errors.Is(err, replkv.ErrCorrupt) || !strings.Contains(err.Error(), "member "+c.in.At(victim).ID+" and the majority") {
					t.Fatalf("Scrub: %v", err)
				}
				if item, err := c.DB(victim).Get(t.Context(), "quiet", replkv.Local()); err != nil || string(item.Value) != "right" {
					t.Errorf("after the verdict: %q, %v", item.Value, err)
				}
				c.wantRepaired(victim)
				// The old state moves when its last reader has left, which may be after the repair.
				c.wait("the old state to be kept", func() bool { return len(c.DB(victim).Status().Repair.Kept) > 0 })
				for i := range 3 {
					if s := c.DB(i).Status().Repair; len(s.Kept) != s.Repairs || (s.Repairs == 1) != (i == victim) {
						t.Errorf("member %d: %+v", i, s)
					}
				}
				c.wantKept(victim, "quiet", fmt.Sprint("wrong on ", victim))
			})
		})
	}
}

// wantKept recovers a store from the state that a member has kept, checks a value, and deletes the
// state.
func (c *Cluster) wantKept(i int, key, value string) {
	t := c.t
	fs := c.in.At(i).FS
	kept := c.DB(i).Status().Repair.Kept[0]
	cfg := hook.WithEdges(replkv.Config{Dir: "recovered"}, hook.Edges{FS: disk.CrashHard(fs)})
	if _, err := replkv.Recover(t.Context(), cfg, kept); err != nil {
		t.Fatal(err)
	}
	db, err := replkv.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if item, err := db.Get(t.Context(), key); err != nil || string(item.Value) != value {
		t.Errorf("the kept state has %q, %v", item.Value, err)
	}
	if err := fs.RemoveAll(kept); err != nil {
		t.Fatal(err)
	}
	c.wait("the member to notice the deletion", func() bool { return len(c.DB(i).Status().Repair.Kept) == 0 })
}

// TestChainsAreCompared checks that an entry with different effects is found without a scrub.
func TestChainsAreCompared(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := seasoned(t, 3)
		c.in.Planted = true
		leader := c.Leader()
		victim := (leader + 1) % 3
		watched := make(chan error)
		go func() {
			for _, err := range c.DB(victim).Watch(t.Context(), replkv.Prefix("idle/")) {
				watched <- err
				return
			}
		}()
		c.plant(victim, coldKey(3))
		// Only the victim takes the second branch, so its revision ends up higher than that of the
		// others.
		res, err := c.DB(leader).Txn(t.Context(), replkv.Txn{If: []replkv.Compare{replkv.ValueIs(coldKey(3), cluster.ValueOf(coldKey(3)))},
			Else: []replkv.Op{replkv.SetOp("paid", nil)}})
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if err := <-watched; !errors.Is(err, replkv.ErrCorrupt) || time.Since(began) > 6*electionTimeout {
			t.Errorf("the watch ended after %v with %v", time.Since(began), err)
		}
		c.wantRepaired(victim)
		if _, err := c.DB(victim).Get(t.Context(), "paid"); !errors.Is(err, replkv.ErrNotFound) {
			t.Errorf("the effect of the wrong branch: %v", err)
		}
		if rev, err := c.DB(victim).Revision(t.Context(), replkv.AtLeast(res.Revision+1)); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("waiting for a revision that only the wrong state had: %d, %v", rev, err)
		}
	})
}

// TestLeasesAreCompared changes a lease on one member while others come and go.
func TestLeasesAreCompared(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := seasoned(t, 3)
		c.in.Planted = true
		victim, other := (c.Leader()+1)%3, (c.Leader()+2)%3
		ctx, cancel := context.WithCancel(t.Context())
		churned := make(chan struct{})
		defer func() { cancel(); <-churned }()
		go func() {
			defer close(churned)
			for n := 0; ctx.Err() == nil; n++ {
				c.DB(other).Set(ctx, fmt.Sprint("leased/", n), nil, replkv.TTL(time.Second))
				<-time.After(20 * time.Millisecond)
			}
		}()
		if err := c.DB(0).Scrub(t.Context()); err != nil || c.DB(0).Status().Comparison.DataAgreed.IsZero() {
			t.Fatalf("with equal leases: %v, %+v", err, c.DB(0).Status().Comparison)
		}
		c.Stop(victim)
		db, err := pebble.Open("data/state/db-000001", &pebble.Options{FS: c.in.At(victim).FS, DisableWAL: true, ErrorIfNotExists: true, Logger: quiet{pebble.DefaultLogger}})
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(db.Set([]byte("\x05\x00\x00\x00\x00\x00\x00\x00\x07attached to no lease"), nil, pebble.NoSync), db.Flush(), db.Close()); err != nil {
			t.Fatal(err)
		}
		c.Restart(victim)
		c.WaitReady()
		if err := c.DB(0).Scrub(t.Context()); !errors.Is(err, replkv.ErrCorrupt) || !strings.Contains(err.Error(), "the leases") {
			t.Fatalf("Scrub: %v", err)
		}
		c.wantRepaired(victim)
	})
}

// TestNoMajorityChangesNothing checks the alarm while a third member is down, and the repair once
// it is back.
func TestNoMajorityChangesNothing(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := seasoned(t, 3)
		c.in.Planted = true
		leader := c.Leader()
		victim, away := (leader+1)%3, (leader+2)%3
		c.Stop(away)
		c.plant(victim, coldKey(5))
		if err := c.DB(leader).Scrub(t.Context()); !errors.Is(err, replkv.ErrCorrupt) || !strings.Contains(err.Error(), "no majority") {
			t.Fatalf("Scrub: %v", err)
		}
		<-time.After(100 * electionTimeout)
		for _, i := range []int{leader, victim} {
			s := c.DB(i).Status()
			if s.Health.State != replkv.Degraded || !strings.Contains(s.Health.Reason, "no majority") || s.Repair.Repairs > 0 || s.Repair.Refusal != nil {
				t.Errorf("member %d: %v, %+v", i, s.Health, s.Repair)
			}
		}
		c.Restart(away)
		c.wantRepaired(victim)
	})
}

// TestIncompleteComparisonIsUnknown also checks that the comparison is repeated once it can be
// complete.
func TestIncompleteComparisonIsUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := seasoned(t, 3)
		c.in.Planted = true
		leader := c.Leader()
		away := (leader + 1) % 3
		c.plant(away, coldKey(9))
		c.Stop(away)
		stopped := time.Now()
		err := c.DB(leader).Scrub(t.Context())
		s := c.DB(leader).Status().Comparison
		if err != nil || !strings.Contains(s.Unknown, "member "+c.in.At(away).ID) || !s.DataAgreed.IsZero() || s.Agreed.After(stopped) {
			t.Fatalf("Scrub: %v, %+v", err, s)
		}
		c.Restart(away)
		c.wantRepaired(away)
	})
}

// TestRefusingMemberKeepsQuorum keeps a wrong member from being repaired. It must still count for
// the quorum, also after a restart, and clients must move on from it.
func TestRefusingMemberKeepsQuorum(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		var full fullForRepairs
		c := seasoned(t, 3, func(c *Cluster) { c.wrap = full.wrap })
		c.in.Planted = true
		leader := c.Leader()
		victim, other := (leader+1)%3, (leader+2)%3
		full.on.Store(true)
		c.plant(victim, coldKey(1))
		c.DB(victim).Scrub(t.Context())
		c.Crash(other)
		c.Crash(victim)
		c.Restart(victim)
		large := make([]byte, 1<<20)
		for range 70 { // more than a member may have received without applying it
			if _, err := c.DB(leader).Set(t.Context(), "large", large); err != nil {
				t.Fatal(err)
			}
		}
		_, err := c.DB(victim).Get(t.Context(), coldKey(1), replkv.Local())
		if s := c.DB(victim).Status(); !errors.Is(err, replkv.ErrCorrupt) || s.Health.State != replkv.Unavailable || s.Repair.Err == nil {
			t.Errorf("Get: %v; %v, %+v", err, s.Health, s.Repair)
		}
		began := time.Now()
		item, err := c.Client(victim, leader).Get(t.Context(), coldKey(1))
		if err != nil || !bytes.Equal(item.Value, cluster.ValueOf(coldKey(1))) || time.Since(began) > electionTimeout {
			t.Errorf("a client got %d bytes after %v: %v", len(item.Value), time.Since(began), err)
		}
		full.on.Store(false)
		c.wantRepaired(victim)
	})
}

// fullForRepairs has no space for a second state while it is on.
type fullForRepairs struct{ on atomic.Bool }

func (f *fullForRepairs) wrap(_ int, fs disk.FS) disk.FS { return noFreshState{fs, &f.on} }

type noFreshState struct {
	disk.FS
	on *atomic.Bool
}

func (f noFreshState) MkdirAll(dir string, perm os.FileMode) error {
	if f.on.Load() && strings.HasSuffix(dir, "/fresh") {
		return syscall.ENOSPC
	}
	return f.FS.MkdirAll(dir, perm)
}

func (f noFreshState) Unwrap() disk.FS { return f.FS }

type quiet struct{ pebble.Logger }

func (quiet) Infof(string, ...any) {}
