package cluster_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// TestOpenAfterSlowClose checks that Close waits for a disk that is slow, but works.
func TestOpenAfterSlowClose(t *testing.T) {
	for _, pause := range []time.Duration{2 * time.Second, 8 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			fs := faultfs.New(disk.NewMem())
			cfg := hook.WithEdges(replkv.Config{Dir: "data"}, hook.Edges{FS: fs})
			db, err := replkv.Open(cfg)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := db.Set(t.Context(), "k", nil); err != nil {
				t.Fatal(err)
			}
			fs.SetFault(func(op faultfs.Op) error {
				// Pebble's Close syncs its log under a mutex, and whoever waited for that would
				// stop the virtual clock.
				if op.Is(faultfs.Sync|faultfs.SyncDir, "state") && !op.Is(faultfs.Sync, ".log") {
					time.Sleep(pause)
				}
				return nil
			})
			if err := db.Close(); err != nil {
				t.Errorf("syncs of %v: Close: %v", pause, err)
			}
			fs.SetFault(nil)
			if db, err = replkv.Open(cfg); err != nil {
				t.Fatalf("syncs of %v: %v", pause, err)
			}
			if err := db.Close(); err != nil {
				t.Error(err)
			}
		})
	}
}
