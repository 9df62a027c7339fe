package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// This file tests the shortcuts of a store that has no other voter.

// A log of this many values is long enough for Close to delete it.
const longLogValues, longLogValueBytes = 18, 256 << 10

// newSingle starts a store without an address. change may be nil.
func newSingle(t *testing.T, change func(*replkv.Config), opts ...Option) *Cluster {
	return NewCluster(t, 1, append(opts, WithConfig(func(_ int, cfg *replkv.Config) {
		cfg.Addr = ""
		cfg.Dial = nil
		cfg.InitialCluster = nil
		cfg.InsecurePeers = false
		if change != nil {
			change(cfg)
		}
	}))...)
}

func (c *Cluster) logBytes(i int) (bytes int64) {
	c.t.Helper()
	for _, name := range c.filesLike(i, "log/*") {
		info, err := c.in.At(i).FS.Stat(name)
		if err != nil {
			c.t.Fatal(err)
		}
		bytes += info.Size()
	}
	return bytes
}

func TestSingleStoreStartsWithoutPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSingle(t, nil)
		c.Stop(0)
		began := time.Now()
		if err := c.in.Open(0); err != nil {
			t.Fatal(err)
		}
		if c.sets(0, "k", 1, 1); time.Since(began) > 10*time.Millisecond {
			t.Errorf("Open and the first Set have slept for %v", time.Since(began))
		}
	})
}

// TestReadsWithoutRoundEndWithSecondVoter cuts off a leader that has just been the only voter.
func TestReadsWithoutRoundEndWithSecondVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 1, manual)
		c.sets(0, "k", 1, 1)
		c.has("k", 1)
		before := c.DB(0).Metrics().ReadRounds
		if c.has("k", 1); c.DB(0).Metrics().ReadRounds != before {
			t.Error("the only voter has needed a round")
		}
		if err := c.in.Open(c.in.Add()); err != nil {
			t.Fatal(err)
		}
		c.watch("the second voter", func() bool { return c.seats(0) == "m0 m1" })
		c.Partition([]int{0}, []int{1})
		ctx, cancel := context.WithTimeout(t.Context(), electionTimeout/4)
		defer cancel()
		if _, err := c.DB(0).Get(ctx, "k/0"); err == nil {
			t.Error("the leader has answered without the second voter")
		}
		c.Heal()
	})
}

// slowApply holds up the next apply of member 0 once slow is set, and clears it.
func slowApply(slow *atomic.Bool) Option {
	return func(c *Cluster) {
		c.edges = func(i int, e *hook.Edges) {
			e.Failpoint = func(step string) error {
				if i == 0 && step == "apply" && slow.Swap(false) {
					time.Sleep(electionTimeout / 2)
				}
				return nil
			}
		}
	}
}

// TestSoleVoterSeesWhatNonvoterHasShown holds up apply on the only voter, while a member without a
// vote goes ahead.
func TestSoleVoterSeesWhatNonvoterHasShown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var slow atomic.Bool
		c := NewCluster(t, 1, manual, slowApply(&slow))
		m := c.in.At(c.in.Add())
		if _, err := c.DB(0).AddNonvoter(t.Context(), m.ID, m.Addr); err != nil {
			t.Fatal(err)
		}
		c.Restart(1)
		c.WaitReady()
		c.Quiesce()
		other := c.DB(1)
		slow.Store(true)
		written := make(chan error, 1)
		go func() { _, err := c.DB(0).Set(t.Context(), "k", nil); written <- err }()
		c.watch("the write on the other member", func() bool { _, err := other.Get(t.Context(), "k", replkv.Local()); return err == nil })
		if _, err := c.DB(0).Get(t.Context(), "k", replkv.Local()); err == nil {
			t.Error("the voter is not behind: the test proves nothing")
		}
		if _, err := c.DB(0).Get(t.Context(), "k"); err != nil {
			t.Error(err)
		}
		if err := <-written; err != nil {
			t.Error(err)
		}
	})
}

// TestSingleStoreWaitsForEntryInProgress reads while a committed entry is being applied. A read of
// a lease may have shown it.
func TestSingleStoreWaitsForEntryInProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var slow atomic.Bool
		c := newSingle(t, nil, slowApply(&slow))
		c.sets(0, "first", 1, 1) // opens the session
		slow.Store(true)
		go c.DB(0).Set(t.Context(), "k", nil)
		c.watch("the commit", func() bool { return !slow.Load() })
		if _, err := c.DB(0).Get(t.Context(), "k"); err != nil {
			t.Error(err)
		}
	})
}

func TestCloseDeletesOnlyRedundantLog(t *testing.T) {
	for name, test := range map[string]struct {
		values   int
		trailing int64
		kept     bool
	}{
		"a long log":             {longLogValues, 0, false},
		"a short log":            {8, 0, true},
		"TrailingLogBytes given": {longLogValues, 16 << 20, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newSingle(t, func(cfg *replkv.Config) { cfg.TrailingLogBytes = test.trailing })
				c.sets(0, "k", test.values, longLogValueBytes)
				c.Stop(0)
				if bytes := c.logBytes(0); bytes > 4*longLogValueBytes != test.kept {
					t.Errorf("the log has %d bytes", bytes)
				}
				c.Restart(0)
				c.has("k", test.values)
			})
		})
	}
}

// TestCrashWhileCloseDeletesLog lets the power fail after each operation of such a Close.
func TestCrashWhileCloseDeletesLog(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		opt, disks := withFaults()
		c := newSingle(t, nil, opt, func(c *Cluster) { c.edges = func(_ int, e *hook.Edges) { e.SegmentBytes = 2 << 20 } })
		c.sets(0, "k", longLogValues, longLogValueBytes)
		mem, crashes := c.in.At(0).FS, make(chan *disk.Mem, 1000)
		disks(0).SetFault(func(o faultfs.Op) error {
			if o.Is(faultfs.Mutating, "/log") || o.Is(faultfs.Sync, "") {
				crashes <- disk.CrashHard(mem)
			}
			return nil
		})
		c.Stop(0)
		if close(crashes); len(crashes) < 10 || c.logBytes(0) > 4*longLogValueBytes {
			t.Fatalf("Close has made %d operations, and left %d bytes of log", len(crashes), c.logBytes(0))
		}
		for c.in.At(0).FS = range crashes {
			c.Restart(0)
			c.has("k", longLogValues)
			c.sets(0, "later", 1, 1)
			c.Stop(0)
		}
	})
}

// TestCloseKeepsLogForArchive closes a store whose bucket is away, and then runs it once without
// its archive.
func TestCloseKeepsLogForArchive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &membucket.Bucket{}
		config := archive.Config{Bucket: b}
		c := newSingle(t, func(cfg *replkv.Config) { cfg.Archive = config })
		closeNow := func() {
			if c.in.At(0).Down = true; c.DB(0).Close() != nil {
				t.Fatal("Close has failed")
			}
		}
		c.archived()
		c.wait("the record of the archive", func() bool { return len(c.filesLike(0, "archived")) > 0 })
		b.SetFaults(func(string, string) membucket.Fault { return membucket.Fail })
		first := c.writeRound(1, 10)
		c.sets(0, "k", longLogValues, longLogValueBytes)
		closeNow()
		config = archive.Config{}
		c.Restart(0)
		closeNow()
		config = archive.Config{Bucket: b}
		b.SetFaults(nil)
		c.Restart(0)
		c.archived()
		c.wantRestored(archive.Source{Bucket: b, Revision: first}, first)
	})
}

func TestStoreWithoutLogGrowsToThree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSingle(t, nil, manual)
		c.sets(0, "k", longLogValues, longLogValueBytes)
		if c.Stop(0); c.logBytes(0) > 4*longLogValueBytes {
			t.Fatal("the log is still there: the test proves nothing")
		}
		c.config = nil
		c.Restart(0)
		c.Join()
		c.Join()
		c.settles(1, "m0 m1 m2")
		c.has("k", longLogValues)
	})
}

// TestCachedReadsAllocateLittle counts allocations, which stand for work. A round or another
// goroutine would need more.
func TestCachedReadsAllocateLittle(t *testing.T) {
	sweep.Alone(t, "counts the allocations of the whole process")
	ctx := t.Context()
	db, err := replkv.Open(replkv.Config{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	const keys = 200
	_, err = db.Update(ctx, func(tx *replkv.Tx) (err error) {
		for i := range keys {
			err = errors.Join(err, tx.Set(fmt.Sprint("k", i), []byte("value")))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for name, test := range map[string]struct {
		most float64
		want error
		read func() error
	}{
		"Get":                  {1, nil, func() error { _, err := db.Get(ctx, "k1"); return err }},
		"Get of a missing key": {1, replkv.ErrNotFound, func() error { _, err := db.Get(ctx, "missing"); return err }},
		"Count":                {keys * 3 / 4, nil, func() error { _, err := db.Count(ctx, replkv.All()); return err }},
		"View with 10 Gets": {32, nil, func() error {
			return db.View(ctx, func(tx *replkv.ReadTx) (err error) {
				for i := 0; i < 10 && err == nil; i++ {
					_, err = tx.Get("k1")
				}
				return err
			})
		}},
	} {
		if err := test.read(); !errors.Is(err, test.want) {
			t.Fatalf("%s returned %v, want %v", name, err, test.want)
		}
		n := math.Inf(1)
		for try := 0; try < 3 && n > test.most; try++ { // the store's background work after Open is counted too
			n = testing.AllocsPerRun(1000, func() { _ = test.read() })
		}
		if n > test.most {
			t.Errorf("%s makes %v allocations, want at most %v", name, n, test.most)
		}
	}
}
