package cluster_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// TestRestartedMemberReadyQuickly checks that a restarted member can serve reads within a second,
// however long it was down. By default, raft waits up to 10 s before it tries to contact an
// unreachable member again.
func TestRestartedMemberReadyQuickly(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	const limit = time.Second
	aways := []time.Duration{300 * time.Millisecond, 10300 * time.Millisecond, 3 * time.Second, 12 * time.Second, time.Minute}
	ends := map[string]func(*Cluster, int){
		"stopped": (*Cluster).Stop,
		"crashed": (*Cluster).Crash,
		// When a machine loses power or its network connection, nothing closes its connections or rejects
		// new ones.
		"silent": func(c *Cluster, i int) {
			c.Partition(c.others(i))
			c.Crash(i)
		},
	}
	for how, end := range ends {
		for _, away := range sweep.Size(aways[:2], aways) {
			t.Run(fmt.Sprint(how, " for ", away), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := NewCluster(t, 3, WithConfig(func(_ int, cfg *replkv.Config) { cfg.ElectionTimeout = time.Second }))
					for i := range 3 {
						for _, j := range c.others(i) {
							c.Delay(i, j, time.Millisecond)
						}
					}
					lead := c.Leader()
					i := (lead + 1) % 3
					end(c, i)
					for began := time.Now(); time.Since(began) < away; time.Sleep(50 * time.Millisecond) {
						if _, err := c.DB(lead).Set(t.Context(), "k", []byte("v")); err != nil {
							t.Fatal(err)
						}
					}
					c.Heal()
					began := time.Now()
					c.Restart(i)
					ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
					defer cancel()
					if err := c.DB(i).Ready(ctx); err != nil {
						t.Fatal(err)
					}
					if _, err := c.DB(i).Get(ctx, "k"); err != nil {
						t.Fatal(err)
					}
					took := time.Since(began)
					t.Logf("ready after %v", took)
					if took > limit {
						t.Errorf("the member was ready %v after Open, want at most %v", took, limit)
					}
				})
			})
		}
	}
}

// TestCatchUpInFewAppends checks that a few large appends are enough to bring a follower up to
// date. Many small ones would be slower, because the follower syncs its log for each of them.
func TestCatchUpInFewAppends(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		const missed, limit = 1000, 10
		c := NewCluster(t, 3)
		lead := c.Leader()
		i := (lead + 1) % 3
		c.Stop(i)
		for range missed {
			if _, err := c.DB(lead).Set(t.Context(), "k", []byte("v")); err != nil {
				t.Fatal(err)
			}
		}
		c.Restart(i)
		c.WaitReady()
		appends := uint64(0)
		for _, n := range c.DB(i).Metrics().SyncLatency.Counts {
			appends += n
		}
		if m := c.DB(i).Metrics(); m.SnapshotsInstalled > 0 || m.Applied < missed {
			t.Fatalf("the member did not catch up from the log alone: %+v", m)
		}
		if appends > limit {
			t.Errorf("%d entries arrived in %d appends, want at most %d", missed, appends, limit)
		}
	})
}

// others returns every member except i.
func (c *Cluster) others(i int) (others []int) {
	for j := range c.Len() {
		if j != i {
			others = append(others, j)
		}
	}
	return others
}

// TestRestartLogsNoErrors checks that no member logs an error when members are shut down and
// restarted one at a time.
func TestRestartLogsNoErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var errors lockedBuffer
		c := NewCluster(t, 3, WithConfig(func(i int, cfg *replkv.Config) {
			cfg.Logger = slog.New(slog.NewTextHandler(&errors, &slog.HandlerOptions{Level: slog.LevelError})).With("member", i)
		}))
		for i := range 3 {
			c.Stop(i)
			time.Sleep(5 * time.Second)
			c.Restart(i)
			c.WaitReady()
		}
		if s := errors.String(); s != "" {
			t.Errorf("errors in the logs:\n%s", s)
		}
	})
}

type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}
