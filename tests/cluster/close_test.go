package cluster_test

import (
	"context"
	"errors"
	"net"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// TestCloseAfterFailure checks that Close neither waits nor leaves goroutines behind, whatever raft
// was doing when the store failed.
func TestCloseAfterFailure(t *testing.T) {
	var left atomic.Int64 // how many entries can still be applied
	apply := func(name string) error {
		if name != "apply" {
			return nil
		}
		time.Sleep(time.Millisecond) // so that raft has something else to do
		if left.Add(-1) < 0 {
			return errors.New("broken")
		}
		return nil
	}
	write := func(t *testing.T, db *replkv.DB) {
		var writers sync.WaitGroup
		defer writers.Wait()
		for range 8 {
			writers.Go(func() {
				for db.Err() == nil {
					db.Set(t.Context(), "a", make([]byte, 2000))
				}
			})
		}
	}
	for _, tt := range []struct {
		name  string
		edges hook.Edges
		fail  func(t *testing.T, db *replkv.DB, fs *faultfs.FS)
	}{
		{"while raft truncates its log", hook.Edges{SmallPieces: true, TrailingLogs: 1}, func(t *testing.T, db *replkv.DB, fs *faultfs.FS) {
			fs.SetFault(func(o faultfs.Op) error {
				stack := make([]byte, 1<<14)
				if o.Is(faultfs.Mutating, "/log/") && strings.Contains(string(stack[:runtime.Stack(stack, false)]), "deletePrefix") {
					return syscall.EIO
				}
				return nil
			})
			write(t, db)
		}},
		{"when a snapshot is due", hook.Edges{Failpoint: apply}, func(t *testing.T, db *replkv.DB, _ *faultfs.FS) {
			left.Store(20)
			write(t, db)
		}},
		{"during a membership change", hook.Edges{Failpoint: apply}, func(t *testing.T, db *replkv.DB, _ *faultfs.FS) {
			left.Store(1) // the entry before the change itself
			if _, err := db.AddNonvoter(t.Context(), "b", "b:1"); !errors.Is(err, replkv.ErrClosed) {
				t.Errorf("AddNonvoter: %v", err)
			}
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				left.Store(1 << 20)
				fs := faultfs.New(disk.NewMem())
				tt.edges.FS = fs
				self := replkv.Member{ID: "a", Addr: "a:1"}
				cfg := replkv.Config{Dir: "data", ID: self.ID, Addr: self.Addr, InitialCluster: []replkv.Member{self}, InsecurePeers: true,
					Dial:             func(context.Context, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED },
					SnapshotLogBytes: 1 << 10, TrailingLogBytes: 1 << 10}
				bridge.BootstrapOf(&cfg).SoleMemberMayGrow = true
				db, err := replkv.Open(hook.WithEdges(cfg, tt.edges))
				if err != nil {
					t.Fatal(err)
				}
				if _, err := db.Set(t.Context(), "a", nil); err != nil {
					t.Fatal(err)
				}
				tt.fail(t, db, fs)
				began := time.Now()
				db.Close()
				if took := time.Since(began); took > time.Second || hook.Inspect(db).Leaks() != "" {
					t.Errorf("Close took %v and left %q open", took, hook.Inspect(db).Leaks())
				}
			})
		})
	}
}

// TestReopenAfterStall checks that a store that stopped because its disk was stalled can be opened
// again in the same process once the disk has recovered.
func TestReopenAfterStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := faultfs.New(disk.NewMem())
		open := func() *replkv.DB {
			v, err := replkv.Open(hook.WithEdges(replkv.Config{Dir: "data"}, hook.Edges{FS: fs}))
			if err != nil {
				t.Fatal(err)
			}
			return v
		}
		db := open()
		hang := faultfs.NewHang(faultfs.Of(faultfs.Syncs, "/log/"))
		fs.SetFault(hang.Fault)
		if _, err := db.Set(t.Context(), "a", nil); !errors.Is(err, replkv.ErrClosed) {
			t.Errorf("Set during the stall: %v", err)
		}
		db.Close()
		hang.Release()
		synctest.Wait()
		if err := open().Close(); err != nil {
			t.Error(err)
		}
	})
}

// TestShutdownOnHangingDisk checks that the error matches that of the context, whichever step meets the disk.
func TestShutdownOnHangingDisk(t *testing.T) {
	stops := map[string]func(context.Context, *replkv.DB) error{
		"Shutdown":     func(ctx context.Context, db *replkv.DB) error { return db.Shutdown(ctx) },
		"ShutdownWith": func(ctx context.Context, db *replkv.DB) error { return db.ShutdownWith(ctx, grpc.NewServer()) },
	}
	for _, tt := range []struct {
		name    string
		path    string // of the syncs that hang
		lease   bool
		writing bool
		after   time.Duration // the time for which that write hangs before the stop
	}{
		{name: "state", path: ".sst"},
		{name: "log with a lease to record", path: "/log/", lease: true},
		{name: "log with a write in progress", path: "/log/", writing: true},
		{name: "everything", path: ""},
		{name: "everything, which has stopped the store", path: "", writing: true, after: 11 * time.Second},
		{name: "everything, which stops the store meanwhile", path: "", writing: true, after: 9500 * time.Millisecond},
	} {
		for name, stop := range stops {
			t.Run(tt.name+"/"+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					fs := faultfs.New(disk.NewMem())
					db := openAlone(t, fs, replkv.Config{})
					_, err := db.Set(t.Context(), "a", nil)
					noErrors(t, err)
					if tt.lease {
						_, err = db.Grant(t.Context(), time.Hour)
						noErrors(t, err)
						time.Sleep(10 * time.Second)
					}
					hang := faultfs.NewHang(faultfs.Of(faultfs.Syncs, tt.path))
					defer hang.Release()
					fs.SetFault(hang.Fault)
					if tt.writing {
						go db.Set(t.Context(), "b", nil)
						<-hang.Reached()
						time.Sleep(tt.after)
					}
					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					defer cancel()
					if err := stop(ctx, db); !errors.Is(err, context.DeadlineExceeded) {
						t.Errorf("got %v, want an error that matches %v", err, context.DeadlineExceeded)
					}
				})
			})
		}
	}
}
