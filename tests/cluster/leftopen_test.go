package cluster_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
	"github.com/replkv/replkv/store/raftlog"
)

// Close and Shutdown return an error while a hanging disk keeps files open, and nil afterwards.
func TestCloseReportsWhatIsStillOpen(t *testing.T) {
	for name, test := range map[string]struct {
		hangs   string
		fails   bool // a write hangs, which stops the store before Close
		wrapped bool // the application has wrapped the log
	}{
		"the log of a failed store":   {hangs: "/log/", fails: true},
		"a wrapped log":               {hangs: "log/", fails: true, wrapped: true},
		"the floor of a failed store": {hangs: "floor", fails: true},
		"the log, during Close":       {hangs: "/log/"},
		"the state, during Close":     {hangs: ".sst"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				fs := faultfs.New(disk.NewMem())
				cfg := hook.WithEdges(replkv.Config{Dir: "data"}, hook.Edges{FS: fs})
				if test.wrapped {
					cfg.LogStore = func(dir string) (replkv.LogStore, error) {
						l, err := raftlog.Open(dir, raftlog.Options{FS: fs, SegmentBytes: cluster.SegmentBytes})
						return struct{ *raftlog.Log }{l}, err
					}
				}
				db, err := replkv.Open(cfg)
				if err != nil {
					t.Fatal(err)
				}
				if _, err := db.Set(t.Context(), "k", nil); err != nil {
					t.Fatal(err)
				}
				hang := faultfs.NewHang(faultfs.Of(faultfs.Syncs, test.hangs))
				defer hang.Release()
				fs.SetFault(hang.Fault)
				if test.fails {
					go db.Set(context.Background(), "hangs", nil)
					<-db.Done()
				}
				if closed, shutDown := db.Close(), db.Shutdown(t.Context()); closed == nil || shutDown == nil {
					t.Errorf("while the disk hangs, Close returns %v, and Shutdown %v", closed, shutDown)
				}

				fs.SetFault(nil)
				hang.Release()
				time.Sleep(time.Second)
				if err := errors.Join(db.Close(), db.Shutdown(t.Context())); err != nil {
					t.Errorf("after the disk has recovered: %v", err)
				}
				if db, err = replkv.Open(cfg); err != nil {
					t.Fatal(err)
				}
				_, err = db.Get(t.Context(), "k")
				if err := errors.Join(err, db.Close()); err != nil {
					t.Error(err)
				}
			})
		})
	}
}
