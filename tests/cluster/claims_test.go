package cluster_test

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/replkvtest"
	"github.com/replkv/replkv/store/disk"
)

// emptyVolume reports 1 GiB, all of which is free.
type emptyVolume struct{ disk.FS }

func (emptyVolume) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{TotalBytes: 1 << 30, AvailBytes: 1 << 30}, nil
}

// TestSmallDeletionsWaitForNoSpace has remote clients delete many prefixes that have no keys.
func TestSmallDeletionsWaitForNoSpace(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		const delay = 2 * time.Millisecond
		c := cluster.New(3)
		c.Edges = func(_ int, e *hook.Edges) { e.FS = emptyVolume{e.FS} }
		for peer := 1; peer < 3; peer++ {
			c.Delay(0, peer, delay)
		}
		t.Cleanup(func() { c.Close() })
		noErrors(t, c.Start())
		noErrors(t, c.Lead(0))
		time.Sleep(2 * time.Second) // for a measurement that knows the peers
		began := time.Now()
		var wg sync.WaitGroup
		for range 24 {
			remote := replkvtest.Client(t, c.DB(0))
			for user := range 40 {
				wg.Go(func() {
					if _, err := remote.DeleteRange(t.Context(), replkv.Prefix(fmt.Sprint(user, "/"))); err != nil {
						t.Error(err)
					}
				})
			}
		}
		for range 3 {
			_, err := c.DB(0).Set(t.Context(), "k", nil)
			noErrors(t, err)
		}
		wg.Wait()
		if took := time.Since(began); took > 12*delay {
			t.Errorf("the writes took %v", took)
		}
	})
}
