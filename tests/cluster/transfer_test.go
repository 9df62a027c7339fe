package cluster_test

import (
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// TestSnapshotContinues restarts the receiver of a state after most of it has arrived.
func TestSnapshotContinues(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var sent []replkv.SnapshotEvent
		c := NewCluster(t, 3, WithConfig(func(i int, cfg *replkv.Config) {
			smallLogs(i, cfg)
			cfg.SnapshotRateBytes = 1 << 20
			cfg.Events.SnapshotSent = func(e replkv.SnapshotEvent) {
				mu.Lock()
				defer mu.Unlock()
				sent = append(sent, e)
			}
		}))
		lead := c.Leader()
		away := (lead + 1) % 3
		missed := c.DB(lead).Status().LastLogIndex + 1
		c.Crash(away)
		writeNoise(t, c.DB(lead), 400)
		c.outrun(away, missed)
		whole, err := c.DB(lead).Backup(t.Context(), io.Discard)
		noErrors(t, err)
		c.Restart(away)
		c.wait("the snapshot to begin", func() bool { return c.DB(lead).Metrics().SnapshotsSent > 0 })
		time.Sleep(time.Duration(whole.Bytes) * time.Second / (1 << 20) * 3 / 4)
		c.Stop(away)
		c.Restart(away)
		c.WaitReady()
		c.wait("the transfer to be reported", func() bool {
			mu.Lock()
			defer mu.Unlock()
			return len(sent) > 0 && sent[len(sent)-1].Err == nil
		})
		mu.Lock()
		defer mu.Unlock()
		if last := sent[len(sent)-1]; len(sent) < 2 || last.Bytes > whole.Bytes/2 {
			t.Errorf("the last of %d attempts sent %d of %d bytes", len(sent), last.Bytes, whole.Bytes)
		}
	})
}

// TestScrubYieldsToCallers checks that a scrub waits for no rate limit, unless some member has callers.
func TestScrubYieldsToCallers(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3)
		lead := c.Leader()
		db, other := c.DB(lead), c.DB((lead+1)%3)
		c.sets(lead, "key", 12_000, 1)
		scrub := func() time.Duration {
			time.Sleep(time.Second)
			began := time.Now()
			noErrors(t, db.Scrub(t.Context()))
			return time.Since(began)
		}
		if took := scrub(); took > 500*time.Millisecond {
			t.Errorf("an idle cluster took %v", took)
		}
		done := make(chan struct{})
		var reader sync.WaitGroup
		defer reader.Wait()
		defer close(done)
		reader.Go(func() {
			for {
				select {
				case <-done:
					return
				case <-time.After(10 * time.Millisecond):
					other.Get(t.Context(), "any", replkv.Local())
				}
			}
		})
		if took := scrub(); took < time.Second {
			t.Errorf("with a reader on another member, it took %v", took)
		}
	})
}
