package cluster_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// A client writes more often than the bucket answers, so the last leader must refuse it to finish.
func TestLastVotersStopBesideSteadyWrites(t *testing.T) {
	sweep.Heavy(t)
	for name, layout := range map[string]struct{ voters, nonvoters, down int }{
		"three voters":            {voters: 3},
		"one of them is down":     {voters: 3, down: 1},
		"a non-voter stays":       {voters: 3, nonvoters: 1},
		"a voter and a non-voter": {voters: 1, nonvoters: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := &farBucket{delay: 300 * time.Millisecond}
				c := NewCluster(t, layout.voters, manual, archivedTo(b), patient(time.Second))
				servers := fronts(t, c)
				for range layout.nonvoters {
					i := c.in.Add()
					_, err := c.DB(0).AddNonvoter(t.Context(), c.in.At(i).ID, c.in.At(i).Addr)
					noErrors(t, err)
					c.Restart(i)
					c.WaitReady()
				}
				c.Lead(0)
				running := layout.voters - layout.down
				for i := running; i < layout.voters; i++ {
					c.Crash(i)
				}
				remote, err := client.Dial(through(servers[:running]...))
				noErrors(t, err)
				defer remote.Close()

				ctx, cancel := context.WithTimeout(t.Context(), 35*time.Second)
				defer cancel()
				var acknowledged replkv.Revision
				var calls sync.WaitGroup
				calls.Go(func() {
					for ctx.Err() == nil {
						if rev, err := remote.Set(ctx, "key", nil); err == nil {
							acknowledged = rev
						}
						time.Sleep(50 * time.Millisecond)
					}
				})
				time.Sleep(10 * time.Second)
				for i := range running {
					db := c.DB(i)
					defer c.Stop(i)
					calls.Go(func() {
						if err := db.Shutdown(ctx); err != nil {
							t.Errorf("member %d: %v", i, err)
						}
					})
				}
				calls.Wait()
				got, err := cluster.RestoreArchive(t.Context(), archive.Source{Bucket: b})
				if err != nil || acknowledged == 0 || got.Revision < acknowledged {
					t.Errorf("restored revision %d with the error %v, want at least %d", got.Revision, err, acknowledged)
				}
			})
		})
	}
}
