package cluster_test

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// An initial member is interrupted during its restore, and the deployment is then reduced to a
// single store.
func TestSingleStoreRestoresIntoAbandonedDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := archiveOfTwoRuns(t)
		c := assemble(t, 3, slow, WithConfig(func(_ int, cfg *replkv.Config) {
			cfg.Archive = archive.Config{Bucket: b, RestoreEmpty: true}
		}))
		c.edges = func(_ int, e *hook.Edges) {
			e.Failpoint = func(name string) error { return map[string]error{"restored-installed": errors.New("cut")}[name] }
		}
		for i := range 3 {
			c.Restart(i)
		}
		c.within(0, replkv.Unavailable, "has stopped")
		c.Crash(0)
		countRun(t, openSingle(t, restoringOn(disk.Crash(c.in.At(0).FS, 0), b.Clone())), 2)
		c.edges = nil
		c.comeBack()
	})
}

func TestSingleStoreRepeatsUnfinishedRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := archiveOfTwoRuns(t)
		fs := faultfs.New(disk.NewMem())
		fs.SetFault(faultfs.Fail(syscall.EIO, faultfs.Of(faultfs.Mutating, "identity"))) // the cleanup fails, too
		if _, err := replkv.Open(restoringOn(fs, b)); !errors.Is(err, syscall.EIO) {
			t.Fatalf("got %v, want an I/O error", err)
		}
		fs.SetFault(nil)
		if _, err := fs.Stat("data/restoring"); err != nil {
			t.Fatal(err)
		}
		countRun(t, openSingle(t, restoringOn(fs, b)), 2)
	})
}

// One of the first operations of Open decides whether the directory needs a restore.
func TestReadErrorSkipsNoRestore(t *testing.T) {
	for at := range int64(4) {
		synctest.Test(t, func(t *testing.T) {
			fs := faultfs.New(disk.NewMem())
			fs.SetFault((&oneFault{at: at + 1}).onDisk)
			switch db, err := replkv.Open(restoringOn(fs, archiveOfTwoRuns(t))); {
			case err == nil:
				countRun(t, db, 2)
			case !errors.Is(err, syscall.EIO):
				t.Errorf("operation %d has failed, and Open returns %v, want the I/O error", at+1, err)
			}
		})
	}
}

// Only a new directory refuses such an address, so Open must know whether the directory is new.
func TestReadErrorAdmitsNoUnusableAddress(t *testing.T) {
	for at := range int64(4) {
		fs := faultfs.New(disk.NewMem())
		fs.SetFault((&oneFault{at: at}).onDisk)
		cfg := replkv.Config{Dir: "data", ID: "a", Addr: "a:1", InsecurePeers: true}
		cfg.InitialCluster = []replkv.Member{{ID: "a", Addr: "a:1"}, {ID: "b", Addr: "b$:1"}}
		_, err := replkv.Restore(t.Context(), hook.WithEdges(cfg, hook.Edges{FS: fs}), strings.NewReader(""))
		if !strings.Contains(fmt.Sprint(err), "members can dial") && !errors.Is(err, syscall.EIO) {
			t.Errorf("operation %d has failed, and Restore returns %v", at, err)
		}
	}
}

func TestReadErrorIsNoOtherOwner(t *testing.T) {
	fs := faultfs.New(disk.NewMem())
	db, err := replkv.Open(hook.WithEdges(replkv.Config{Dir: "data", ID: "mine"}, hook.Edges{FS: fs}))
	if err == nil {
		err = db.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	fs.SetFault((&oneFault{at: 1}).onDisk)
	if _, err := replkv.Open(hook.WithEdges(replkv.Config{Dir: "data"}, hook.Edges{FS: fs})); !errors.Is(err, syscall.EIO) {
		t.Errorf("Open without an ID returns %v, want the I/O error", err)
	}
}
