package cluster_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk/faultfs"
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

// TestScrubYieldsToCallers checks that a scrub waits for no rate limit, unless some member has
// callers.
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

// TestBackupYieldsToSlowWrites checks that a member does not look idle between the ends of writes
// that take long.
func TestBackupYieldsToSlowWrites(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		faults, disks := withFaults()
		c := NewCluster(t, 1, faults, patient(time.Second))
		db := c.DB(c.Leader())
		for i := range 32 {
			value := make([]byte, 512<<10)
			rand.Read(value)
			_, err := db.Set(t.Context(), fmt.Sprint(i), value)
			noErrors(t, err)
		}
		disks(0).SetFault(faultfs.Slow(150*time.Millisecond, faultfs.Of(faultfs.Sync, "/log/")))
		defer c.writeAlways(0)()
		time.Sleep(time.Second)
		began := time.Now()
		info, err := db.Backup(t.Context(), io.Discard, replkv.Local())
		noErrors(t, err)
		if rate := float64(info.Bytes>>20) / time.Since(began).Seconds(); rate > 40 {
			t.Errorf("the backup ran at %.0f MiB/s", rate)
		}
	})
}

// brokenStream is a stream that breaks off at a time.
type brokenStream struct {
	grpc.ClientStream
	at time.Time
}

func (s brokenStream) RecvMsg(m any) error {
	if time.Now().After(s.at) {
		return status.Error(codes.Unavailable, "the connection has broken")
	}
	return s.ClientStream.RecvMsg(m)
}

// TestRepairContinuesWithItsSource breaks the transfer of a repair that has two possible sources.
func TestRepairContinuesWithItsSource(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		sources := make(chan string, 100)
		breakFirst := func(ctx context.Context, d *grpc.StreamDesc, conn *grpc.ClientConn, method string, next grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
			s, err := next(ctx, d, conn, method, opts...)
			if strings.HasSuffix(method, "/FetchState") {
				if sources <- conn.Target(); len(sources) == 1 && err == nil {
					s = brokenStream{s, time.Now().Add(time.Second)}
				}
			}
			return s, err
		}
		c := NewCluster(t, 3, WithConfig(func(_ int, cfg *replkv.Config) {
			cfg.SnapshotRateBytes, cfg.PeerDialOptions = 1<<20, []grpc.DialOption{grpc.WithChainStreamInterceptor(breakFirst)}
		}))
		lead := c.Leader()
		wrong := c.DB((lead + 1) % 3)
		writeNoise(t, c.DB(lead), 400)
		c.in.Planted = true
		noErrors(t, wrong.Ready(t.Context()), hook.Inspect(wrong).Plant("0", "wrong"))
		if err := wrong.Scrub(t.Context()); !errors.Is(err, replkv.ErrCorrupt) {
			t.Fatalf("Scrub: %v", err)
		}
		c.wait("the repair", func() bool { return len(sources) > 1 && wrong.Status().Health.State == replkv.Healthy })
		if first, second := <-sources, <-sources; first != second {
			t.Errorf("the repair began with %s, and went on with %s", first, second)
		}
	})
}
