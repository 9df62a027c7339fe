package cluster_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/testkit/process"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// Keys are written and expire more often than the bucket answers, so the last leader must stop both.
func TestLastVotersStopBesideSteadyWrites(t *testing.T) {
	sweep.Heavy(t)
	const ttl = 30 * time.Second
	for name, layout := range map[string]struct{ voters, nonvoters, down int }{
		"a single store":          {voters: 1},
		"three voters":            {voters: 3},
		"one of them is down":     {voters: 3, down: 1},
		"a non-voter stays":       {voters: 3, nonvoters: 1},
		"a voter and a non-voter": {voters: 1, nonvoters: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := &farBucket{delay: 300 * time.Millisecond}
				var log process.Log
				c := NewCluster(t, layout.voters, manual, patient(time.Second), WithConfig(func(_ int, cfg *replkv.Config) {
					cfg.Archive.Bucket = b
					cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
				}))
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

				ctx, cancel := context.WithTimeout(t.Context(), ttl+25*time.Second)
				defer cancel()
				var acknowledged replkv.Revision
				var calls sync.WaitGroup
				calls.Go(func() {
					for ctx.Err() == nil {
						if rev, err := remote.Set(ctx, fmt.Sprint("key", acknowledged), nil, replkv.TTL(ttl)); err == nil {
							acknowledged = rev
						}
						time.Sleep(50 * time.Millisecond)
					}
				})
				time.Sleep(ttl)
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
				if n := strings.Count(log.String(), "peer reachable again"); n > 12 {
					t.Errorf("the members have logged %d returns of a peer, want at most one for each pair", n)
				}
				got, err := cluster.RestoreArchive(t.Context(), archive.Source{Bucket: b})
				if err != nil || acknowledged == 0 || got.Revision < acknowledged {
					t.Errorf("restored revision %d with the error %v, want at least %d", got.Revision, err, acknowledged)
				}
			})
		})
	}
}

// The bucket is down, so the last leader refuses writes for longer than a lease lasts.
func TestLastLeaderHandsOverToAReturningVoter(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		const ttl = 5 * time.Second
		b := new(membucket.Bucket)
		c := NewCluster(t, 3, archivedTo(b), patient(time.Second))
		c.Lead(0)
		c.archived()
		servers := fronts(t, c)
		c.Crash(2)
		b.SetFaults(always("put", membucket.Fail))
		lease := c.grant(0, ttl)
		c.leased(0, "lock", lease)
		remote, err := client.Dial(through(servers[:2]...))
		noErrors(t, err)
		defer remote.Close()

		time.Sleep(time.Second)
		var stopping sync.WaitGroup
		for i := range 2 {
			db := c.DB(i)
			defer c.Stop(i)
			stopping.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), 25*time.Second)
				defer cancel()
				if err := db.Shutdown(ctx); err != nil {
					t.Errorf("member %d: %v", i, err)
				}
			})
		}
		defer stopping.Wait()
		for accepted := true; accepted; time.Sleep(time.Second / 2) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			_, err := remote.KeepAliveOnce(ctx, lease)
			if err == nil {
				_, err = remote.Set(ctx, "key", nil)
			}
			accepted = err == nil
			cancel()
		}
		time.Sleep(ttl)
		if _, err := c.DB(0).Get(t.Context(), "lock", replkv.Local()); err != nil {
			t.Errorf("the leader has refused keep-alives, and ended the lease: %v", err)
		}
		c.Restart(2)
	})
}
