package cluster_test

import (
	"context"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
)

// heldBases holds up the upload of a large base backup until release is closed.
type heldBases struct {
	membucket.Bucket
	refusesSmall bool
	held         atomic.Bool
	release      chan struct{}
}

func (b *heldBases) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	switch {
	case !strings.Contains(name, catalog.BasesDir) || strings.HasSuffix(name, catalog.ChecksumSuffix):
	case size >= 3<<20:
		b.held.Store(true)
		select {
		case <-b.release:
		case <-ctx.Done():
		}
	case b.refusesSmall:
		return membucket.ErrFault
	}
	return b.Bucket.Put(ctx, name, r, size)
}

// TestTransferGoesBeforeBase begins both at the same time.
func TestTransferGoesBeforeBase(t *testing.T) {
	sweep.Heavy(t)
	for name, usable := range map[string]bool{"the archive has a base": true, "the archive has none": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const rate = 1 << 20
				b := &heldBases{refusesSmall: !usable, release: make(chan struct{})}
				sent := make(chan replkv.SnapshotEvent, 100)
				c := NewCluster(t, 3, WithConfig(func(i int, cfg *replkv.Config) {
					smallLogs(i, cfg)
					cfg.SnapshotRateBytes = rate
					cfg.Archive.Bucket = b
					cfg.Archive.Retention = time.Minute // a base is due every 30 seconds
					cfg.Events.SnapshotSent = func(e replkv.SnapshotEvent) {
						if e.Err == nil {
							sent <- e
						}
					}
				}))
				if usable {
					c.archived()
				}
				lead := c.Leader()
				away := (lead + 1) % 3
				missed := c.DB(lead).Status().LastLogIndex + 1
				c.Crash(away)
				writeNoise(t, c.DB(lead), 400)
				noErrors(t, c.in.Await(time.Minute, b.held.Load))
				c.wait("the leader to truncate its log", func() bool {
					c.store(lead, "fill", make([]byte, 32<<10))
					return hook.Inspect(c.DB(lead)).FirstIndex() > missed+64
				})
				c.Restart(away)
				c.watch("the transfer to begin", func() bool { return c.DB(lead).Metrics().SnapshotsSent > 0 })
				bases := len(b.Names(catalog.ChecksumSuffix))
				close(b.release)
				c.wait("the transfer to end", func() bool { return len(sent) > 0 })
				e := <-sent
				share := float64(e.Bytes) / e.Duration.Seconds() / rate
				if t.Logf("the transfer has got %.2f of the rate", share); usable != (share > 0.85) {
					t.Fail()
				}
				time.Sleep(time.Duration(e.Bytes)*time.Second/rate + time.Second)
				if len(b.Names(catalog.ChecksumSuffix)) == bases {
					t.Error("the base has not returned to the full rate")
				}
			})
		})
	}
}
