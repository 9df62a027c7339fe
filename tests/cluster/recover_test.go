package cluster_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/store/disk"
)

// inspect calls Inspect for a directory on the given disk.
func inspect(t testing.TB, fs disk.FS, dir string) replkv.DirInfo {
	t.Helper()
	info, err := replkv.Inspect(hook.WithEdges(replkv.Config{Dir: dir}, hook.Edges{FS: fs}))
	if err != nil {
		t.Fatalf("Inspect: %v", err)
	}
	return info
}

// recovered returns a cluster with one new member, which is recovered from the directory "data" on
// a disk.
func recovered(t *testing.T, fs *disk.Mem) *Cluster {
	t.Helper()
	c := assemble(t, 1, WithConfig(func(i int, cfg *replkv.Config) {
		if i == 0 {
			cfg.Dir = "new"
		}
	}))
	c.in.Members[0].FS = fs
	cfg := replkv.Config{Dir: "new", ID: "m0", Addr: "m0:1", InsecurePeers: true, InitialCluster: []replkv.Member{{ID: "m0", Addr: "m0:1"}}}
	if _, err := replkv.Recover(t.Context(), hook.WithEdges(cfg, hook.Edges{FS: fs}), "data"); err != nil {
		t.Fatalf("Recover: %v", err)
	}
	return c
}

// TestRecover simulates a power failure of all members, and recovers a cluster from the directory
// that is the newest according to Inspect. The new cluster must have everything that was
// acknowledged, most of which is only in the log.
func TestRecover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3)
		c.sets(0, "k", 20, 100)
		backup, _ := c.backup(0)
		away := (c.Leader() + 1) % 3
		c.Crash(away)
		c.sets((away+1)%3, "more", 20, 100)
		rev := c.DB((away + 1) % 3).Status().Revision
		var disks []*disk.Mem
		for i, m := range c.in.Members {
			if i != away {
				c.Crash(i)
			}
			disks = append(disks, disk.CrashHard(m.FS))
		}
		best, newest := 0, replkv.DirInfo{}
		for i, fs := range disks {
			info := inspect(t, fs, "data")
			if info.ID != fmt.Sprint("m", i) || info.Lost != "" || len(info.Members) != 3 && info.Applied > 0 {
				t.Errorf("member %d: %+v", i, info)
			}
			if info.LastTerm > newest.LastTerm || info.LastTerm == newest.LastTerm && info.LastIndex > newest.LastIndex {
				best, newest = i, info
			}
		}
		if best == away {
			t.Fatal("Inspect recommends the member that was away")
		}
		r := recovered(t, disks[best])
		r.Restart(0)
		i := r.Join()
		r.WaitReady()
		r.has("k", 20)
		r.has("more", 20)
		if now := r.DB(i).Status().Revision; now <= rev {
			t.Errorf("revision %d, but the old cluster was at %d", now, rev)
		}
		r.sets(i, "new", 3, 10)
		if again := inspect(t, disks[best], "data"); again.LastIndex != newest.LastIndex || again.Cluster != newest.Cluster || again.Applied != newest.Applied {
			t.Errorf("the source directory is now %+v, but it was %+v", again, newest)
		}
		if other := restored(t, 1, backup); true { // the backup can also be restored to a separate cluster
			other.Restart(0)
			other.WaitReady()
			other.has("k", 20)
		}
	})
}

// TestRecoverRefuses checks the cases in which Recover rejects a directory.
func TestRecoverRefuses(t *testing.T) {
	mem := disk.NewMem()
	db, err := replkv.Open(hook.WithEdges(replkv.Config{Dir: "data"}, hook.Edges{FS: mem}))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := db.Set(t.Context(), "k", nil); err != nil {
		t.Fatal(err)
	}
	cfg := func(dir string) replkv.Config {
		return hook.WithEdges(replkv.Config{Dir: dir}, hook.Edges{FS: mem})
	}
	if _, err := replkv.Inspect(cfg("data")); !errors.Is(err, replkv.ErrDirLocked) {
		t.Errorf("Inspect of a directory in use: %v", err)
	}
	if _, err := replkv.Recover(t.Context(), cfg("new"), "data"); !errors.Is(err, replkv.ErrDirLocked) {
		t.Errorf("Recover from a directory in use: %v", err)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := replkv.Recover(t.Context(), cfg("data"), "data"); !errors.Is(err, replkv.ErrInvalidConfig) || !strings.Contains(err.Error(), "empty") {
		t.Errorf("Recover into the directory itself: %v", err)
	}
	if _, err := replkv.Recover(t.Context(), cfg("new"), "nowhere"); err == nil {
		t.Error("Recover from a missing directory: no error")
	}
	if _, err := mem.Stat("nowhere"); err == nil {
		t.Error("a directory was created")
	}
	if info, err := replkv.Recover(t.Context(), cfg("new"), "data"); err != nil || info.Revision != 2 {
		t.Errorf("Recover: %+v, %v", info, err)
	}
	if info := inspect(t, mem, "new"); info.Revision <= 2 || info.Cluster == inspect(t, mem, "data").Cluster {
		t.Errorf("the recovered directory: %+v", info)
	}
	// The log is missing, which the floor file reveals.
	if err := mem.RemoveAll("data/log"); err != nil {
		t.Fatal(err)
	}
	if err := disk.MkdirAll(mem, "data/log"); err != nil {
		t.Fatal(err)
	}
	if info := inspect(t, mem, "data"); !strings.Contains(info.Lost, "the log is missing") || !strings.Contains(info.Lost, "unless the store was closed properly") || info.Revision != 2 {
		t.Errorf("Inspect without a log: %+v", info)
	}
}
