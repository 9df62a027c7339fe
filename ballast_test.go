package replkv

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/transport/memnet"
)

// smallDisk is a 50 MiB disk. free is its free space in MiB.
type smallDisk struct {
	disk.FS
	free *atomic.Int64
}

func (d smallDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: uint64(d.free.Load()) << 20, TotalBytes: 50 << 20}, nil
}

// TestBallastRecreated checks that the ballast file, which is removed when the disk is full, is
// re-created once there is room for it. Writes may succeed before that.
func TestBallastRecreated(t *testing.T) {
	var free atomic.Int64
	var log bytes.Buffer // read after Close
	cfg := Config{Dir: t.TempDir(), Logger: slog.New(slog.NewTextHandler(&log, nil))}
	cfg.edges().FS = smallDisk{disk.Default, &free}
	db, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	set := func() error { _, err := db.Set(t.Context(), "k", nil); return err }
	until(t, "the disk is full, but writes still succeed", func() bool { return errors.Is(set(), ErrQuota) })
	free.Store(13) // the reserve is 12.5 MiB
	until(t, "there is room for writes, but they are refused", func() bool { return set() == nil })
	free.Store(40)
	until(t, "there is room for the ballast, but the file is missing", func() bool {
		_, err := os.Stat(filepath.Join(cfg.Dir, "ballast"))
		return err == nil
	})
	db.Close()
	for _, line := range []string{"the disk is nearly full", "the disk has enough free space again"} {
		if strings.Count(log.String(), line) != 1 {
			t.Errorf("the log does not contain %q exactly once:\n%s", line, &log)
		}
	}
}

// TestFollowersDisksAreFull covers the case in which the leader has plenty of space but the disks
// of a majority are nearly full. All members must then refuse writes that need space, until one of
// the disks has space again.
func TestFollowersDisksAreFull(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network, table := memnet.New(), []Member{{ID: "a", Addr: "a:1"}, {ID: "b", Addr: "b:1"}, {ID: "c", Addr: "c:1"}}
		var dbs []*DB
		var free [3]atomic.Int64
		for i, m := range table {
			free[i].Store(40)
			cfg := onNetwork(t, network, Config{Dir: "data", ID: m.ID, InitialCluster: table})
			cfg.edges().FS = smallDisk{disk.NewMem(), &free[i]}
			db, err := Open(cfg)
			if err != nil {
				t.Fatal(err)
			}
			defer db.Close()
			dbs = append(dbs, db)
		}
		set := func(i int) error { _, err := dbs[i].Set(t.Context(), "k", nil); return err }
		if err := set(0); err != nil {
			t.Fatal(err)
		}
		lead := 0
		for i, db := range dbs {
			if _, _, leads := db.node.Leader(); leads {
				lead = i
			}
		}
		b, c := (lead+1)%3, (lead+2)%3
		free[b].Store(1)
		until(t, "the leader did not learn of the full disk", func() bool {
			return dbs[lead].quota.HasFullDisk(table[b].ID)
		})
		if err := set(lead); err != nil {
			t.Errorf("one disk of three is full: %v", err)
		}
		free[c].Store(1)
		for i := range dbs {
			until(t, "two disks of three are full, but writes still succeed", func() bool { return errors.Is(set(i), ErrQuota) })
		}
		if _, err := dbs[c].Delete(t.Context(), "k"); err != nil {
			t.Errorf("Delete: %v", err)
		}
		free[c].Store(40)
		for i := range dbs {
			until(t, "a majority has room, but writes are refused", func() bool { return set(i) == nil })
		}
	})
}

// until waits until ok returns true. If that takes too long, the test fails with the given problem.
func until(t *testing.T, problem string, ok func() bool) {
	t.Helper()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(30 * time.Second); !ok(); <-tick.C {
		if time.Now().After(end) {
			t.Fatal(problem)
		}
	}
}
