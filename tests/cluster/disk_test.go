package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
	"github.com/replkv/replkv/store/raftlog"
)

// withFaults wraps each member's disk in a faultfs. It also returns a function that returns a
// member's current faultfs.
func withFaults() (Option, func(i int) *faultfs.FS) {
	by := map[int]*faultfs.FS{}
	return func(c *Cluster) {
		c.wrap = func(i int, fs disk.FS) disk.FS {
			by[i] = faultfs.New(fs)
			return by[i]
		}
	}, func(i int) *faultfs.FS { return by[i] }
}

// TestDiskHangs makes the leader's disk hang. The leader must stop after the write deadline, so
// that another member can become the leader. The process must survive, and the member must work
// again once the disk does.
func TestDiskHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { diskHangs(t, "/log/") })
}

func TestWholeDiskHangs(t *testing.T) {
	sweep.Alone(t, "limits real time, because Pebble holds a mutex while its disk hangs")
	diskHangs(t, "")
}

// diskHangs blocks the changes to the files whose names contain part.
func diskHangs(t *testing.T, part string) {
	const deadline = time.Second
	opt, disks := withFaults()
	var mu sync.Mutex
	var stalls []replkv.StallEvent
	c := NewCluster(t, 3, opt, WithConfig(func(_ int, cfg *replkv.Config) {
		cfg.WriteDeadline = deadline
		cfg.Events.DiskStalled = func(e replkv.StallEvent) {
			mu.Lock()
			defer mu.Unlock()
			stalls = append(stalls, e)
		}
	}))
	leader := c.Leader()
	c.writes(leader, "before")
	hang := faultfs.NewHang(faultfs.Of(faultfs.Mutating, part))
	disks(leader).SetFault(hang.Fault)
	began := time.Now()
	other := (leader + 1) % 3
	for i := 0; ; i++ {
		ctx, cancel := context.WithTimeout(t.Context(), electionTimeout)
		_, err := c.DB(other).Set(ctx, fmt.Sprintf("during/%d", i), nil)
		cancel()
		if err == nil && c.DB(leader).Err() != nil {
			break
		}
		if time.Since(began) > time.Minute {
			t.Fatalf("no write succeeds: %v; the old leader: %+v", err, c.DB(leader).Status())
		}
	}
	after := time.Since(began) - deadline
	t.Logf("the first write succeeded %v after the write deadline of %v", after, deadline)
	if after > 4*electionTimeout {
		t.Errorf("the first write came more than 4 election timeouts after the write deadline")
	}
	select {
	case <-c.DB(leader).Done():
	default:
		t.Error("the old leader has not stopped")
	}
	if err := c.DB(leader).Err(); !errors.Is(err, raftlog.ErrStalled) {
		t.Errorf("the old leader stopped with %v", err)
	}
	if s := c.DB(leader).Status(); s.Role != "stopped" || s.Disk != "failed" {
		t.Errorf("%+v", s)
	}
	mu.Lock()
	if len(stalls) == 0 || stalls[0].For < electionTimeout || stalls[0].For > deadline {
		t.Errorf("the old leader reported the stalls %v", stalls)
	}
	mu.Unlock()
	hang.Release()
	c.DB(leader).Close()
	// Use what has reached the disk, as a new process would. In this process, the engine that hung
	// still holds its files.
	c.in.Members[leader].FS, c.in.Members[leader].Down = disk.Crash(c.in.Members[leader].FS, 0), true
	c.Restart(leader)
	c.WaitReady()
	c.writes(leader, "after")
}

// TestDiskFails checks that a member stops with EIO or ENOSPC if any operation on its files returns
// that error. The other members must keep working, and the member must work again once its disk
// does. It runs in real time, because the goroutines of an engine that has failed never end.
func TestDiskFails(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	for _, cause := range []error{syscall.EIO, syscall.ENOSPC} {
		for _, part := range []string{"/log/", "/state/", "floor"} {
			if !sweep.Exhaustive() && (cause == syscall.EIO) != (part == "/log/") {
				continue
			}
			t.Run(fmt.Sprintf("%v %s", cause, strings.Trim(part, "/")), func(t *testing.T) { diskFails(t, cause, part) })
		}
	}
}

// tinyLogs lets a few small writes trigger a snapshot.
func tinyLogs(_ int, cfg *replkv.Config) {
	cfg.SnapshotLogBytes, cfg.TrailingLogBytes = 32<<10, 16<<10
}

func diskFails(t *testing.T, cause error, part string) {
	opt, disks := withFaults()
	c := NewCluster(t, 3, opt, WithConfig(tinyLogs)) // only snapshots write the state to disk
	l := startLoad(c)
	l.passes(100)
	victim := c.Leader()
	disks(victim).SetFault(faultfs.Fail(cause, faultfs.Of(faultfs.Write|faultfs.Syncs|faultfs.Create|faultfs.OpenWrite|faultfs.Reuse, part)))
	c.wait("the member to stop", func() bool { return c.DB(victim).Err() != nil })
	if err := c.DB(victim).Err(); !errors.Is(err, cause) {
		t.Errorf("the member stopped with %v, but the disk returned %v", err, cause)
	}
	select {
	case <-c.DB(victim).Done():
	default:
		t.Error("the member has not stopped")
	}
	l.passes(100)
	disks(victim).SetFault(nil)
	c.DB(victim).Close()
	c.in.Members[victim].FS, c.in.Members[victim].Down = disk.Crash(c.in.Members[victim].FS, 0), true
	c.Restart(victim)
	c.WaitReady()
	l.passes(100)
	l.finish()
}

// TestBelowFloor checks that a member that has lost the end of its log, even though the disk had
// reported it as synced, neither votes nor campaigns until it has caught up.
func TestBelowFloor(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		opt, disks := withFaults()
		c := NewCluster(t, 3, opt)
		leader := c.Leader()
		liar, behind := (leader+1)%3, (leader+2)%3
		c.writes(leader, "all know")
		if err := c.CheckEqual(); err != nil {
			t.Fatal(err)
		}
		c.Stop(behind)
		disks(liar).SetFault(forgets)
		c.writes(leader, "two know")
		time.Sleep(3 * time.Second) // the floor file is updated within a second
		c.Crash(leader)
		crashHard(c, liar)
		c.Restart(behind)
		c.Restart(liar)
		for end := time.Now().Add(20 * electionTimeout); time.Now().Before(end); time.Sleep(electionTimeout) {
			if s := c.DB(behind).Status(); s.LeaderID != "" {
				t.Fatalf("%s is the leader, but lacks the newest write", s.LeaderID)
			}
		}
		s := c.DB(liar).Status()
		if s.MayVote {
			t.Fatalf("the member may vote: %+v", s)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		if err := c.DB(liar).Ready(ctx); err == nil || !strings.Contains(err.Error(), "lost acknowledged data") {
			t.Errorf("Ready returned %v", err)
		}
		c.Restart(leader)
		c.WaitReady()
		c.wait("the member to be allowed to vote", func() bool { return c.DB(liar).Status().MayVote })
		ctx, cancel = context.WithTimeout(t.Context(), timeout)
		defer cancel()
		if _, err := c.DB(liar).Get(ctx, "two know"); err != nil {
			t.Fatal(err)
		}
	})
}

// forgets simulates a disk that reports syncs of the log and the state as successful without
// syncing anything.
func forgets(o faultfs.Op) error {
	if faultfs.Of(faultfs.Syncs, "/log/")(o) || faultfs.Of(faultfs.Syncs, "/state/")(o) {
		return faultfs.ErrSkip
	}
	return nil
}

// crashHard is like Crash, but loses everything that has not been synced.
func crashHard(c *Cluster, i int) { c.in.CrashTo(i, disk.CrashHard) }

// TestWatching checks that status, metrics, events and health reflect what is happening.
func TestWatching(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		events := make([]chan string, 4)
		for i := range events {
			events[i] = make(chan string, 1000)
		}
		slowSyncs := func(c *Cluster) { // in virtual time, they would take no time at all
			c.wrap = func(_ int, fs disk.FS) disk.FS {
				slow := faultfs.New(fs)
				slow.SetFault(faultfs.Slow(time.Microsecond, faultfs.Of(faultfs.Sync, "/log/")))
				return slow
			}
		}
		c := NewCluster(t, 3, manual, slowSyncs, WithConfig(func(i int, cfg *replkv.Config) {
			tinyLogs(i, cfg)
			tell := func(format string, args ...any) { events[i] <- fmt.Sprintf(format, args...) }
			cfg.Events = replkv.EventListener{
				LeaderChanged:     func(e replkv.Election) { tell("leader %s", e.LeaderID) },
				MembershipChanged: func(m replkv.Membership) { tell("members %d voters %d", len(m.Members), m.Voters()) },
				SnapshotTaken:     func(e replkv.SnapshotEvent) { tell("taken %v", e.Err) },
				SnapshotSent:      func(e replkv.SnapshotEvent) { tell("sent to %s %v", e.Peer, e.Err) },
				SnapshotInstalled: func(e replkv.SnapshotEvent) { tell("installed %v", e.Bytes > 0) },
				Stopped:           func(err error) { tell("stopped %v", err) },
			}
		}))
		expect := func(i int, want string) {
			t.Helper()
			deadline := time.After(timeout)
			for {
				select {
				case got := <-events[i]:
					if got == want {
						return
					}
				case <-deadline:
					t.Fatalf("member %d did not report %q", i, want)
				}
			}
		}
		leader := c.Leader()
		c.reads(leader)
		for i := range 3 {
			expect(i, "members 3 voters 3")
		}
		l := startLoad(c)
		l.passes(1200)
		expect(leader, "taken <nil>")
		j := c.Join()
		expect(j, "members 4 voters 3")
		c.wait("the member to be a voter", func() bool { return c.voter(leader, j) })
		expect(leader, "members 4 voters 4")
		l.finish()
		if err := c.CheckEqual(); err != nil {
			t.Fatal(err)
		}

		c.reads(leader)
		c.wait("the leader to know where the others are", func() bool {
			s := c.DB(leader).Status()
			return !slices.ContainsFunc(s.Members, func(m replkv.MemberStatus) bool { return m.MatchIndex != s.LastLogIndex })
		})
		s := c.DB(leader).Status()
		if s.Role != "leader" || s.Disk != "ok" || !s.MayVote || s.MembershipIndex == 0 || s.LogBytes == 0 || s.StateBytes == 0 ||
			s.LastElection.LeaderID != s.ID || s.LastElection.Reason == "" || time.Since(s.LastContact) > time.Minute {
			t.Errorf("%+v", s)
		}
		for _, m := range s.Members {
			if m.Lag != 0 || m.MatchIndex != s.LastLogIndex || m.LastError != nil || time.Since(m.LastContact) > time.Minute {
				t.Errorf("%+v", m)
			}
		}
		f := c.DB((leader + 1) % 4).Status()
		if f.Role != "follower" || f.LeaderID != s.ID || f.LastContact.IsZero() {
			t.Errorf("%+v", f)
		}
		m := c.DB(leader).Metrics()
		if m.Writes < 200 || m.Entries == 0 || m.EntryBytes == 0 || m.Batches == 0 || m.Applied < 50 || m.AppliedBytes == 0 || m.ReadRounds == 0 ||
			m.Reads == 0 || m.SnapshotsTaken == 0 || m.LeaderChanges == 0 || sum(m.WriteLatency.Counts) != m.Writes || sum(m.SyncLatency.Counts) == 0 || m.SyncLatency.Sum <= 0 {
			t.Errorf("%+v", m)
		}
		c.Stop(j)
		expect(j, "stopped <nil>")
		c.Restart(j)
	})
}

// reads makes member i serve a read, so that it learns who the leader is.
func (c *Cluster) reads(i int) {
	c.t.Helper()
	if _, err := c.DB(i).Get(c.t.Context(), "none"); !errors.Is(err, replkv.ErrNotFound) {
		c.t.Fatal(err)
	}
}

func sum(counts []uint64) (n uint64) {
	for _, c := range counts {
		n += c
	}
	return n
}
