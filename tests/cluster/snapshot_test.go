package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/raftlog"
)

// smallLogs makes snapshots and log truncations frequent.
func smallLogs(_ int, cfg *replkv.Config) {
	cfg.SnapshotLogBytes = 256 << 10
	cfg.TrailingLogBytes = 64 << 10
}

// cutOff isolates a follower, and waits until the leader has noticed. Until then, the leader keeps sending entries,
// which the partition would deliver when it heals.
func (c *Cluster) cutOff(away int) {
	c.t.Helper()
	leader := c.DB(c.Leader())
	c.Partition(c.others(away))
	c.wait("the leader to miss the member", func() bool { return leader.Status().Members[away].LastError != nil })
}

// outrun writes until member away of three, which lacks the entry missed, can only catch up by a
// snapshot. A partition holds back the appends that are on their way, and delivers them when it heals,
// so the logs of the other two must begin after those entries too.
func (c *Cluster) outrun(away int, missed uint64) {
	c.t.Helper()
	const onTheirWay = 64
	a, b := c.DB((away+1)%3), c.DB((away+2)%3)
	c.wait("the logs to be truncated", func() bool {
		for range 8 {
			if _, err := b.Set(c.t.Context(), "fill", make([]byte, 4000)); err != nil {
				c.t.Fatal(err)
			}
		}
		return min(hook.Inspect(a).FirstIndex(), hook.Inspect(b).FirstIndex()) > missed+onTheirWay
	})
}

// TestCatchUpBySnapshot checks that a member that was away for too long to catch up from the log
// receives a snapshot while writes continue.
func TestCatchUpBySnapshot(t *testing.T) {
	for _, crash := range []bool{false, true} {
		t.Run(fmt.Sprintf("crash=%v", crash), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := NewCluster(t, 3, WithConfig(smallLogs))
				lead := c.Leader()
				away := (lead + 1) % 3
				missed := c.DB(lead).Status().LastLogIndex + 1
				if crash {
					c.Crash(away)
				} else {
					c.cutOff(away)
				}
				value := []byte(strings.Repeat("v", 2000))
				var wg sync.WaitGroup
				for w := range 8 {
					wg.Go(func() {
						for i := range 150 {
							if _, err := c.DB(lead).Set(t.Context(), fmt.Sprintf("w%d-%d", w, i%50), value); err != nil {
								t.Error(err)
								return
							}
						}
					})
				}
				wg.Wait()
				c.outrun(away, missed)
				if crash {
					c.Restart(away)
				} else {
					c.Heal()
				}
				for i := range 100 { // while it is receiving the snapshot
					if _, err := c.DB(lead).Set(t.Context(), fmt.Sprintf("x%d", i), value); err != nil {
						t.Fatal(err)
					}
				}
				c.wait("the member to catch up", func() bool {
					return c.DB(away).Status().AppliedIndex >= c.DB(lead).Status().AppliedIndex
				})
				if item, err := c.DB(away).Get(t.Context(), "w0-0", replkv.Local()); err != nil || item.Version != 3 {
					t.Fatalf("after the snapshot: version %d, %v", item.Version, err)
				}
				// The counter changes shortly after the state has been installed.
				c.wait("the snapshot to be counted: otherwise the test proves nothing", func() bool { return c.snapshotsInstalled(away) > 0 })
			})
		})
	}
}

// TestFormerLeaderTruncatesLog checks that a member stops keeping its log for the receiver of a
// snapshot when it loses the leadership.
func TestFormerLeaderTruncatesLog(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3, WithConfig(func(i int, cfg *replkv.Config) {
			smallLogs(i, cfg)
			cfg.SnapshotRateBytes = 1 << 20
		}))
		lead := c.Leader()
		away, other := (lead+1)%3, (lead+2)%3
		missed := c.DB(lead).Status().LastLogIndex + 1
		c.Crash(away)
		writeNoise(t, c.DB(lead), 400) // so that the snapshot takes seconds
		c.outrun(away, missed)
		c.Restart(away)
		c.wait("the snapshot to begin", func() bool { return c.DB(lead).Metrics().SnapshotsSent > 0 })
		c.Crash(away)
		pinned, began := c.DB(lead).Status().LastLogIndex, time.Now()
		noErrors(t, c.DB(lead).TransferLeadership(t.Context(), c.in.Members[other].ID))
		for range 20 {
			writeNoise(t, c.DB(other), 20)
			time.Sleep(electionTimeout)
		}
		if took := time.Since(began); took >= raftlog.DefaultPinTimeout {
			t.Fatalf("after %v the pin has expired, so the test proves nothing", took)
		}
		if first := hook.Inspect(c.DB(lead)).FirstIndex(); first <= pinned {
			t.Errorf("the former leader's log begins at %d, want after %d", first, pinned)
		}
	})
}

// TestSnapshotForQuorum checks that a member can receive a large state even if the leader needs
// that member for a quorum. Until it has the state, removing the third member must be refused, and
// Ready must not time out.
func TestSnapshotForQuorum(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3, WithConfig(func(i int, cfg *replkv.Config) {
			smallLogs(i, cfg)
			cfg.SnapshotRateBytes, cfg.RequestTimeout = 1<<20, time.Second
		}))
		lead := c.Leader()
		away, other := (lead+1)%3, (lead+2)%3
		missed := c.DB(lead).Status().LastLogIndex + 1
		c.Crash(away)
		noise := rand.New(rand.NewPCG(1, 1))
		value := make([]byte, 100_000)
		for i := range 60 {
			for j := range value {
				value[j] = byte(noise.Uint32())
			}
			if _, err := c.DB(lead).Set(t.Context(), fmt.Sprint(i), value); err != nil {
				t.Fatal(err)
			}
		}
		c.sets(lead, "zeros", 300, len(value)) // the log is larger than the state, because the state is compressed
		c.wait("the log to be truncated", func() bool { return hook.Inspect(c.DB(lead)).FirstIndex() > missed })
		c.Restart(away)
		c.wait("the snapshot to begin", func() bool { return c.DB(lead).Metrics().SnapshotsSent > 0 })
		if _, err := c.DB(lead).Remove(t.Context(), c.in.Members[other].ID); !errors.Is(err, replkv.ErrUnsafeChange) {
			t.Errorf("removing the member that is needed: %v", err)
		}
		c.Crash(other)
		began := time.Now()
		if err := c.DB(away).Ready(context.Background()); err != nil {
			t.Error(err)
		}
		if _, err := c.DB(lead).Set(t.Context(), "after", nil); err != nil {
			t.Error(err)
		}
		if d := time.Since(began); d < 2*time.Second || d > time.Minute {
			t.Errorf("the state took %v", d)
		}
		c.Restart(other)
		c.WaitReady()
	})
}

// TestRestartAll repeatedly crashes all members at once, and checks that no acknowledged write is
// lost.
func TestRestartAll(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3, WithConfig(smallLogs))
		acked := map[string]bool{}
		for round := range 4 {
			for i := range 60 {
				key := fmt.Sprintf("r%d-%d", round, i)
				if _, err := c.DB(i%3).Set(t.Context(), key, []byte(strings.Repeat(key, 300))); err != nil {
					t.Fatal(err)
				}
				acked[key] = true
			}
			for i := range 3 {
				c.Crash(i)
			}
			for i := range 3 {
				c.Restart(i)
			}
			c.WaitReady()
			n := 0
			for item, err := range c.DB(round%3).Scan(t.Context(), replkv.All()) {
				if err != nil {
					t.Fatal(err)
				}
				if !acked[item.Key] {
					t.Fatalf("%q was never written", item.Key)
				}
				n++
			}
			if n != len(acked) {
				t.Fatalf("%d keys after the restart, %d were acknowledged", n, len(acked))
			}
		}
	})
}

// TestShutdownHandsOver checks that after the leader has been shut down, the others do not have to
// wait for an election timeout.
func TestShutdownHandsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3, WithConfig(func(_ int, cfg *replkv.Config) { cfg.ElectionTimeout = 3 * time.Second }))
		lead := c.Leader()
		c.Stop(lead)
		began := time.Now()
		if _, err := c.DB((lead+1)%3).Set(t.Context(), "k", []byte("v")); err != nil {
			t.Fatal(err)
		}
		if d := time.Since(began); d > 2*time.Second {
			t.Errorf("the first write after a hand-over took %v", d)
		}
	})
}
