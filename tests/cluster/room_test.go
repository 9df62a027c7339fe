package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
)

// These tests have a member that waits for a repair, on a disk without space for a second state.

const (
	smallDisk   = 10 << 20
	keptForOpen = smallDisk / 10
	noiseBytes  = 64 << 10
)

// tightDisk is a member's disk, on which other programs leave a number of bytes to the store.
type tightDisk struct {
	c      *Cluster
	member int
	left   atomic.Int64 // 0 until leave is called, because what Open deletes after a crash must not count
}

func (d *tightDisk) used() int64 { return (&sharedDisk{mem: d.c.in.At(d.member).FS}).used("data") }

func (d *tightDisk) free() int64 {
	if left := d.left.Load(); left > 0 {
		return left - d.used()
	}
	return keptForOpen
}

// leave lets the other programs take or free space, until that many bytes are free.
func (d *tightDisk) leave(bytes int64) { d.left.Store(d.used() + bytes) }

// starve restarts a member with damaged files, and with space for only a few more entries.
func (c *Cluster) starve(i int, pattern string) *tightDisk {
	c.t.Helper()
	c.setNoise(c.Leader(), "state", 24)
	c.Quiesce()
	c.flush(i)
	c.Crash(i)
	c.damage(i, pattern)
	d := &tightDisk{c: c, member: i}
	c.wrap = func(member int, fs disk.FS) disk.FS {
		if member != i {
			return fs
		}
		return statFS{fs, func() (vfs.DiskUsage, error) {
			return vfs.DiskUsage{TotalBytes: smallDisk, AvailBytes: uint64(max(0, d.free()))}, nil
		}}
	}
	c.Restart(i)
	d.leave(keptForOpen + 4*noiseBytes)
	return d
}

// setNoise sets n keys to values that cannot be compressed.
func (c *Cluster) setNoise(by int, prefix string, n int) {
	c.t.Helper()
	for i := range n {
		value := make([]byte, noiseBytes)
		rand.NewChaCha8([32]byte{byte(i)}).Read(value)
		if _, err := c.DB(by).Set(c.t.Context(), fmt.Sprint(prefix, i), value); err != nil {
			c.t.Fatal(err)
		}
	}
}

// warnings counts the warnings and errors of a member.
type warnings struct {
	slog.Handler
	n *atomic.Int64
}

func (w warnings) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelWarn }
func (w warnings) Handle(context.Context, slog.Record) error    { w.n.Add(1); return nil }
func (w warnings) WithAttrs([]slog.Attr) slog.Handler           { return w }

func TestUnusableMemberLeavesSpace(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var warned [3]atomic.Int64
		c := NewCluster(t, 3, func(c *Cluster) { c.edges = func(_ int, e *hook.Edges) { e.TrailingLogs = 8 } }, WithConfig(func(i int, cfg *replkv.Config) {
			cfg.SnapshotLogBytes = 4 * noiseBytes
			cfg.TrailingLogBytes = 4 * noiseBytes
			cfg.Logger = slog.New(warnings{slog.DiscardHandler, &warned[i]})
		}))
		c.Lead(0)
		d := c.starve(2, manifests)
		noErrors(t, c.in.At(2).FS.MkdirAll("data/kept-7", 0o700), c.in.At(2).FS.MkdirAll("data/damaged-state-9", 0o700))
		refuses := func(when string, leader int) {
			t.Helper()
			c.setNoise(leader, "more", 32)
			if free := d.free(); free < keptForOpen-(160<<10) { // the log fills its file with zeros 128 KiB ahead, and a start writes small files
				t.Fatalf("%s, only %d bytes are left", when, free)
			}
			c.says(2, "stores no entries")
			c.says(leader, "m2 stores no entries")
			lead := c.DB(leader).Status()
			if own := c.DB(2).Status(); lead.Members[2].MatchIndex > own.LastLogIndex || lead.Members[2].Down || lead.LogBytes > 24*noiseBytes {
				t.Fatalf("%s, the log ends at %d; the leader keeps %d bytes, and sees %+v", when, own.LastLogIndex, lead.LogBytes, lead.Members[2])
			}
		}
		refuses("at first", 0)
		for _, part := range []string{"free space on the disk of member m2", "data/kept-7", "data/damaged-state-9"} {
			if advice := c.DB(2).Status().Health.Advice; !strings.Contains(advice, part) {
				t.Errorf("the advice lacks %q: %s", part, advice)
			}
		}
		d.leave(keptForOpen + 17*noiseBytes) // enough for the append that waits, but not for the snapshot that must follow
		c.wait("a snapshot", func() bool { return c.DB(0).Metrics().SnapshotsSent > 0 })
		time.Sleep(2 * electionTimeout)
		refuses("after a snapshot was refused", 0)
		before, sent := warned[0].Load(), c.DB(0).Metrics().SnapshotsSent
		time.Sleep(60 * electionTimeout)
		if more, again := warned[0].Load()-before, c.DB(0).Metrics().SnapshotsSent-sent; more > 0 || again > 0 {
			t.Errorf("the leader has warned %d more times, and sent %d more snapshots", more, again)
		}

		c.Stop(2)
		c.Restart(2)
		refuses("after a restart", 0)

		term := c.DB(1).Status().Term
		c.Crash(0)
		c.wait("an election with its vote", func() bool { return c.DB(1).Status().Role == "leader" })
		c.says(1, "too few voters store entries")
		ctx, cancel := context.WithTimeout(t.Context(), 5*electionTimeout)
		defer cancel()
		if _, err := c.DB(1).Set(ctx, "alone", make([]byte, noiseBytes)); err == nil || c.DB(2).Status().Term <= term {
			t.Fatalf("a write that only the leader stores: %v; the term was %d, and is %d", err, term, c.DB(2).Status().Term)
		}

		noErrors(t, c.in.At(2).FS.RemoveAll("data/kept-7"))
		d.leave(smallDisk) // the leader no longer has the entries
		c.writes(1, "again")
		c.Restart(0)
		c.settles(2, "m0 m1 m2")
		c.finds(2, "state0", "more31", "again")
	})
}

// TestRepairTakesTheLastSpace frees so little that only the fetched state justifies the entries that
// it needs.
func TestRepairTakesTheLastSpace(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3)
		c.Lead(0)
		d := c.starve(2, manifests)
		// It misses a fixed number of entries. Many more would take the space that the state needs.
		for n := 0; n == 0 || c.DB(2).Status().LastLogIndex == c.DB(0).Status().LastLogIndex; n++ {
			if n > 16 {
				t.Fatal("the member does not stop storing entries")
			}
			c.setNoise(0, fmt.Sprint("fill", n), 1)
			time.Sleep(electionTimeout)
		}
		c.setNoise(0, "more", 3)
		c.says(0, "m2 stores no entries")
		c.flush(0)
		c.flush(1)
		c.Cut(0, 2) // so that the state arrives before the entries
		d.leave(max(c.DB(0).Status().StateBytes, c.DB(1).Status().StateBytes) + keptForOpen - noiseBytes)
		c.watch("the state", func() bool { return d.free() < keptForOpen })
		c.Heal()
		last := c.DB(0).Status().LastLogIndex
		c.watch("the entries", func() bool {
			free := d.free()
			stored := c.DB(2).Status().LastLogIndex >= last
			if !stored && free > 2*keptForOpen {
				t.Fatal("the member has given up the fetched state")
			}
			return stored
		})
		c.wait("a repair", func() bool { return c.DB(2).Status().Repair.Repairs > 0 })
		c.finds(2, "more2")
	})
}

func TestDamagedMemberLeavesSpace(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3)
		c.Lead(0)
		d := c.starve(2, values)
		if err := c.DB(2).Scrub(t.Context()); !errors.Is(err, replkv.ErrCorrupt) {
			t.Fatalf("Scrub: %v", err)
		}
		c.setNoise(0, "more", 32)
		if c.says(0, "m2 stores no entries"); d.free() <= 0 {
			t.Fatal("the disk is full")
		}
		d.leave(smallDisk)
		c.settles(2, "m0 m1 m2")
		c.finds(2, "state0", "more31")
	})
}

func TestSpareReplacesVoterWithoutSpace(t *testing.T) {
	sweep.Heavy(t)
	replicas(t, 4, func(t *testing.T, c *Cluster) {
		c.settles(0, "m0 m1 m2 (m3)")
		c.Lead(0)
		d := c.starve(2, manifests)
		c.setNoise(0, "more", 8)
		began := time.Now()
		if c.wait("the vote to move", func() bool { return c.seats(0) == "m0 m1 (m2) m3" }); time.Since(began) > silence/2 {
			t.Errorf("the vote has moved after %v", time.Since(began))
		}
		d.leave(smallDisk)
		c.settles(2, "m0 m1 (m2) m3")
	})
}

// TestLargeEntryDoesNotKeepSmallOnesOut leaves space for one large entry, and not for a second.
func TestLargeEntryDoesNotKeepSmallOnesOut(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3)
		c.Lead(0)
		d := c.starve(2, manifests)
		time.Sleep(2 * electionTimeout)
		d.leave(keptForOpen + 10*noiseBytes)
		c.store(0, "large", make([]byte, 7*noiseBytes))
		time.Sleep(2 * electionTimeout)
		c.Crash(1)
		c.store(0, "small", nil)
		d.leave(smallDisk)
		c.Restart(1)
		c.settles(2, "m0 m1 m2")
	})
}
