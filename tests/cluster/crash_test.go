package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// crashPoints runs a scenario once to count its disk operations. It then repeats the scenario, with
// a crash after a different operation each time. It starts with a random operation and continues in
// steps of stride. In an exhaustive run, there is a run for every operation.
//
// The scenario runs in virtual time. It must crash the machine after operation k, or not at all if
// k is negative. It returns the number of disk operations in its critical part, and whether the
// machine crashed.
func crashPoints(t *testing.T, stride int, scenario func(t *testing.T, k int) (n int, died bool)) {
	t.Helper()
	n := 0
	synctest.Test(t, func(t *testing.T) { n, _ = scenario(t, -1) })
	if n == 0 {
		t.Fatal("N = 0: the scenario does not use the disk")
	}
	runs, deaths := 0, 0
	// The number of operations varies between runs. The first crash comes early enough for every run
	// to reach it.
	for k := 1 + min(stride, (n+1)/2)/2; k <= n && !t.Failed(); k += stride {
		synctest.Test(t, func(t *testing.T) {
			t.Cleanup(func() {
				if t.Failed() {
					t.Logf("crashed after operation %d of %d", k, n)
				}
			})
			made, died := scenario(t, k)
			if died {
				deaths++
			} else if made > k { // the number of operations varies, so a run may end before reaching operation k
				t.Errorf("the run made %d operations and did not crash", made)
			}
		})
		runs++
	}
	t.Logf("N = %d operations, crashed after %d of them in %d runs", n, deaths, runs)
	if deaths == 0 {
		t.Errorf("no run crashed")
	}
}

// stride returns the distance between the operations that a sweep tries.
func stride(sample, short int) int {
	if testing.Short() {
		sample = short
	}
	return sweep.Size(sample, 1)
}

// doomed is a member whose machine will crash at a chosen disk operation.
type doomed struct {
	c    *Cluster
	i    int
	fs   *faultfs.FS
	left atomic.Pointer[disk.Mem] // what is on the disk after the crash
	base int                      // number of operations before the critical part
}

// doom makes member i crash after k more disk operations, or not at all if k is negative.
func (c *Cluster) doom(i, k int) *doomed {
	d := &doomed{c: c, i: i, fs: faultfs.New(c.in.Members[i].FS)}
	mem, host := c.in.Members[i].FS, c.in.Members[i].Host()
	c.wrap = func(j int, fs disk.FS) disk.FS {
		if j == i && fs == disk.FS(mem) {
			return d.fs
		}
		return fs
	}
	if k >= 0 {
		d.arm(k, mem, host)
	}
	return d
}

func (d *doomed) arm(k int, mem *disk.Mem, host string) {
	d.base = d.fs.Count(faultfs.Any)
	d.fs.CrashAfter(d.base+k, func() {
		d.c.in.Net.Kill(host)
		d.left.Store(disk.Crash(mem, uint64(k)))
	})
}

// after restarts the member if it has crashed, using what is left on its disk, as a new process
// would. It returns the number of disk operations and whether the member crashed.
func (d *doomed) after() (ops int, died bool) {
	c, m := d.c, d.c.in.Members[d.i]
	d.fs.CrashAfter(0, nil) // prevents further crashes
	ops = d.fs.Count(faultfs.Any) - d.base
	if left := d.left.Load(); left != nil {
		if m.DB() != nil {
			m.DB().Close()
		}
		m.FS, m.Down, died = left, true, true
	}
	c.wrap = nil
	if m.Down {
		c.Restart(d.i)
	}
	return ops, died
}

// alive waits until cond is true or the member has crashed.
func (d *doomed) alive(what string, cond func() bool) {
	d.c.t.Helper()
	d.c.wait(what, func() bool { return d.left.Load() != nil || cond() })
}

// sets writes n keys through member by, and fails the test if a write fails.
func (c *Cluster) sets(by int, name string, n, bytes int) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	for i := range n {
		if _, err := c.DB(by).Set(ctx, fmt.Sprintf("%s/%d", name, i), make([]byte, bytes)); err != nil {
			c.t.Fatalf("Set %s/%d: %v", name, i, err)
		}
	}
}

func (c *Cluster) has(name string, n int) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	for i, m := range c.in.Members {
		if m.Out {
			continue
		}
		for k := range n {
			if _, err := m.DB().Get(ctx, fmt.Sprintf("%s/%d", name, k)); err != nil {
				c.t.Fatalf("member %d: Get %s/%d: %v", i, name, k, err)
			}
		}
	}
}

// TestCrashBootstrap crashes one of three members while they are bootstrapping the cluster.
func TestCrashBootstrap(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	crashPoints(t, stride(17, 41), func(t *testing.T, k int) (int, bool) {
		c := assemble(t, 3, byMajority)
		d := c.doom(0, k)
		if err := c.in.Open(0); err != nil && d.left.Load() == nil {
			t.Fatal(err)
		}
		c.Restart(1)
		c.Restart(2)
		c.sets(1, "k", 3, 10)
		d.alive("the member to be ready", func() bool { return c.DB(0) != nil && c.DB(0).Status().Revision >= 4 })
		n, died := d.after()
		c.WaitReady()
		c.has("k", 3)
		return n, died
	})
}

// TestCrashDuringBootstrap is like TestCrashBootstrap when all initial members must answer, so the
// others may have to wait for the crashed member.
func TestCrashDuringBootstrap(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	crashPoints(t, stride(17, 41), func(t *testing.T, k int) (int, bool) {
		c := assemble(t, 3)
		d := c.doom(0, k)
		if err := c.in.Open(0); err != nil && d.left.Load() == nil {
			t.Fatal(err)
		}
		c.Restart(1)
		c.Restart(2)
		d.alive("the member to be healthy", func() bool { return c.DB(0) != nil && c.DB(0).Status().Health.State == replkv.Healthy })
		n, died := d.after()
		c.WaitReady()
		c.sets(1, "k", 3, 10)
		c.has("k", 3)
		return n, died
	})
}

// TestCrashRestore starts a follower that has been down for too long to catch up from the log, and
// crashes it while it is receiving and installing the state.
func TestCrashRestore(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	const keys = 200 // more entries than the log keeps after any snapshot
	const away, by = 2, 1
	var disks []*disk.Mem // the disks of a cluster in which one member has missed the writes
	var rev replkv.Revision
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3, WithConfig(smallLogs))
		c.Stop(away)
		c.sets(by, "k", keys, 4<<10)
		rev = c.DB(by).Status().Revision
		for i, m := range c.in.Members {
			if i != away {
				c.Stop(i)
			}
			disks = append(disks, disk.CrashHard(m.FS))
		}
	})
	crashPoints(t, stride(37, 47), func(t *testing.T, k int) (int, bool) {
		c := assemble(t, 3, WithConfig(smallLogs))
		for i, m := range c.in.Members {
			m.FS = disk.CrashHard(disks[i])
		}
		d := c.doom(away, k)
		c.Restart(0)
		c.Restart(by)
		if err := c.in.Open(away); err != nil && d.left.Load() == nil {
			t.Fatal(err)
		}
		d.alive("the member to catch up", func() bool { return c.DB(away).Status().Revision >= rev })
		d.alive("the member's snapshot to be counted", func() bool { return c.snapshotsInstalled(away) > 0 })
		n, died := d.after()
		c.WaitReady()
		c.has("k", keys)
		return n, died
	})
}

// TestCrashSnapshot crashes a leader while it takes a snapshot and truncates its log, with writes
// in progress.
func TestCrashSnapshot(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	crashPoints(t, stride(17, 47), func(t *testing.T, k int) (int, bool) {
		c := assemble(t, 3, WithConfig(smallLogs))
		d := c.doom(0, -1)
		mem, host := c.in.Members[0].FS, c.in.Members[0].Host()
		for i := range 3 {
			c.Restart(i)
		}
		c.WaitReady()
		d.base = d.fs.Count(faultfs.Any)
		if k >= 0 {
			d.arm(k, mem, host)
		}
		c.sets(1, "k", 40, 10<<10)
		d.alive("a snapshot", func() bool { return c.DB(0).Metrics().SnapshotsTaken > 0 })
		n, died := d.after()
		c.WaitReady()
		c.has("k", 40)
		return n, died
	})
}

// TestCrashJoin crashes a joining member, or the leader that admits it, at any point until the new
// member is a voter.
func TestCrashJoin(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	for _, who := range []string{"joiner", "leader"} {
		t.Run(who, func(t *testing.T) {
			crashPoints(t, stride(29, 47), func(t *testing.T, k int) (int, bool) { return crashJoin(t, who == "leader", k) })
		})
	}
}

func crashJoin(t *testing.T, leaderDies bool, k int) (int, bool) {
	c := assemble(t, 3, manual)
	d := c.doom(0, -1)
	mem, host := c.in.Members[0].FS, c.in.Members[0].Host()
	for i := range 3 {
		c.Restart(i)
	}
	c.WaitReady()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	c.Lead(0)
	c.sets(1, "k", 3, 10)
	j := c.in.Add()
	d.base = d.fs.Count(faultfs.Any)
	switch {
	case !leaderDies:
		d = c.doom(j, k)
	case k >= 0:
		d.arm(k, mem, host)
	}
	if err := c.in.Open(j); err != nil && d.left.Load() == nil {
		t.Fatal(err)
	}
	voter := func() bool {
		m, err := c.DB(1).Members(ctx)
		x, in := m.Find(c.in.Members[j].ID)
		return err == nil && in && !x.Nonvoter
	}
	d.alive("the member to be a voter", voter)
	n, died := d.after()
	c.wait("the member to be a voter", voter)
	c.WaitReady()
	c.has("k", 3)
	return n, died
}

// TestCrashSingle checks that a single-member store never loses an acknowledged write, no matter
// when the machine crashes. It also checks that the test would detect a lost write, by using a disk
// that ignores syncs.
func TestCrashSingle(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	crashPoints(t, stride(17, 29), func(t *testing.T, k int) (int, bool) {
		n, err := crashSingle(k, nil)
		if err != nil {
			t.Error(err)
		}
		return n, k > 0
	})
	t.Run("lying disk", func(t *testing.T) {
		n, caught := 0, 0
		lie := func(o faultfs.Op) error {
			if faultfs.Of(faultfs.Syncs, "/log/")(o) {
				return faultfs.ErrSkip
			}
			return nil
		}
		synctest.Test(t, func(t *testing.T) { n, _ = crashSingle(-1, lie) })
		for k := 1; k <= n && caught == 0; k += stride(17, 29) {
			synctest.Test(t, func(*testing.T) {
				if _, err := crashSingle(k, lie); err != nil {
					caught++
				}
			})
		}
		if caught == 0 {
			t.Error("skipped syncs were not noticed: this test proves nothing")
		}
	})
}

// crashSingle briefly uses a store on a disk that crashes after operation k, and checks what is
// left. It returns the first error it finds.
func crashSingle(k int, lie faultfs.Fault) (ops int, err error) {
	mem := disk.NewMem()
	fs := faultfs.New(mem)
	fs.SetFault(lie)
	var left atomic.Pointer[disk.Mem]
	if k >= 0 {
		fs.CrashAfter(k, func() { left.Store(disk.CrashHard(mem)) })
	}
	acked := map[string]bool{} // false means deleted
	if err := singleLife(fs, func(key string, there bool) {
		if left.Load() == nil {
			acked[key] = there
		}
	}); err != nil {
		return 0, fmt.Errorf("before the crash: %w", err)
	}
	if k < 0 {
		return fs.Ops(), nil
	}
	left.CompareAndSwap(nil, disk.CrashHard(mem)) // this run made fewer than k operations
	for range 2 {                                 // the second time after a regular shutdown
		if err := checkSingle(left.Load(), acked); err != nil {
			return 0, err
		}
	}
	return 0, nil
}

func singleConfig() replkv.Config {
	return replkv.Config{Dir: "data", SnapshotLogBytes: 16 << 10, TrailingLogBytes: 1 << 10}
}

func singleLife(fs disk.FS, ack func(key string, there bool)) (err error) {
	for round := range 2 {
		db, err := replkv.Open(hook.WithEdges(singleConfig(), hook.Edges{FS: fs}))
		if err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		for i := range 12 {
			key := fmt.Sprintf("k%d/%d", round, i)
			if _, err = db.Set(ctx, key, make([]byte, 4<<10)); err != nil {
				break
			}
			ack(key, true)
			if i%4 == 3 {
				if _, err = db.Delete(ctx, key); err != nil {
					break
				}
				ack(key, false)
			}
		}
		cancel()
		if err = errors.Join(err, db.Close()); err != nil {
			return err
		}
	}
	return nil
}

// checkSingle opens a store after a crash and compares its contents with what was acknowledged. A
// delete that was in progress when the crash happened may have taken effect.
func checkSingle(fs *disk.Mem, acked map[string]bool) error {
	db, err := replkv.Open(hook.WithEdges(singleConfig(), hook.Edges{FS: fs}))
	if err != nil {
		return fmt.Errorf("after the crash: %w", err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	for key, there := range acked {
		_, err := db.Get(ctx, key)
		last := strings.HasSuffix(key, "/3") || strings.HasSuffix(key, "/7") || strings.HasSuffix(key, "/11")
		if there && !last && err != nil || !there && !errors.Is(err, replkv.ErrNotFound) {
			return errors.Join(fmt.Errorf("%s (exists: %v): %v", key, there, err), db.Close())
		}
	}
	if _, err := db.Set(ctx, "new", nil); err != nil {
		return errors.Join(err, db.Close())
	}
	return db.Close()
}
