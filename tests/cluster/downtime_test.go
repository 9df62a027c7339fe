package cluster_test

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/transport/peerpb"
)

// TestDowntimeAfterSkew stops a cluster while its leader's clock is behind the previous leader's
// last entry.
func TestDowntimeAfterSkew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ahead [3]atomic.Int64
		c := NewCluster(t, 3, skewed(func(i int) time.Duration { return time.Duration(ahead[i].Load()) }))
		c.Lead(0)
		ahead[0].Store(int64(5 * time.Second))
		end := time.Now().Add(48 * time.Hour)
		setFor(t, c.DB(0), "two days", time.Until(end))
		c.Lead(1)
		time.Sleep(2 * time.Second) // this must not count twice
		setFor(t, c.DB(1), "an hour", time.Hour)
		c.outage(func(i int) {
			c.Crash(i)
			ahead[i].Store(ahead[0].Load()) // the worst clock for the next leader
		}, 24*time.Hour)
		if exists(t, c.DB(2), "an hour") {
			t.Error("the downtime has not counted")
		}
		item, err := c.DB(2).Get(t.Context(), "two days")
		noErrors(t, err)
		info, err := c.DB(2).TimeToLive(t.Context(), item.Lease)
		noErrors(t, err)
		if late := info.Remaining - time.Until(end); late < 0 || late > 10*time.Second {
			t.Errorf("the key will end %v after its time", late)
		}
	})
}

func TestUncountedDowntimeIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var skew atomic.Int64
		var log lines
		logs := WithConfig(func(_ int, cfg *replkv.Config) {
			cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
		})
		c := NewCluster(t, 1, logs, skewed(func(int) time.Duration { return time.Duration(skew.Load()) }))
		setFor(t, c.DB(0), "token", time.Hour)
		for i, start := range []struct {
			skew     time.Duration
			warnings int
		}{{0, 0}, {-time.Hour, 1}, {0, 1}, {0, 0}} {
			c.Stop(0)
			skew.Store(int64(start.skew))
			time.Sleep(time.Minute)
			c.Restart(0)
			c.WaitReady()
			synctest.Wait()
			if got := log.take("WARN", "downtime does not count", "clock"); len(got) != start.warnings {
				t.Errorf("start %d has logged %q, want %d warnings", i, got, start.warnings)
			}
		}
	})
}

// TestFirstSetOfTermRuns has no key against which the first downtime could count. The Set waits for
// the election.
func TestFirstSetOfTermRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3)
		for range 3 {
			leader := c.Leader()
			c.Crash(leader)
			setFor(t, c.DB((leader+1)%3), "token", time.Hour)
			c.Restart(leader)
			c.outage(c.Crash, 2*time.Hour)
			if exists(t, c.DB(0), "token") {
				t.Fatal("the key has outlived the downtime")
			}
		}
	})
}

func TestFailedReadyKeepsStaleReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3)
		setFor(t, c.DB(0), "token", time.Hour)
		c.WaitReady()
		c.Crash(1)
		c.Crash(2)
		probe, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if c.DB(0).Ready(probe) == nil {
			t.Fatal("the member is ready without a quorum")
		}
		_, err := c.DB(0).Get(t.Context(), "token", replkv.MaxStaleness(time.Minute))
		noErrors(t, err)
	})
}

// A new leader is lost before it has told member 0 that the overdue keys are gone. What the previous
// leader has confirmed still serves reads that accept its age, and no others.
func TestUnfinishedTermKeepsStaleReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var unanswered atomic.Bool
		hold := func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, next grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			if method == peerpb.Peer_Leases_FullMethodName && unanswered.Load() {
				<-ctx.Done()
			}
			return next(ctx, method, req, reply, cc, opts...)
		}
		c := NewCluster(t, 3, WithConfig(func(_ int, cfg *replkv.Config) {
			cfg.PeerDialOptions = append(cfg.PeerDialOptions, grpc.WithChainUnaryInterceptor(hold))
		}))
		c.Lead(1)
		setFor(t, c.DB(0), "token", time.Hour)
		c.WaitReady()
		unanswered.Store(true)
		defer unanswered.Store(false)
		noErrors(t, c.DB(1).TransferLeadership(t.Context(), "m2"))
		time.Sleep(5 * time.Second)
		probe, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if c.DB(0).Ready(probe) == nil {
			t.Fatal("the member is ready, although it may have overdue keys")
		}
		c.Crash(1)
		c.Crash(2)
		if _, err := c.DB(0).Get(t.Context(), "token", replkv.MaxStaleness(4*time.Second)); err == nil {
			t.Error("a read has relied on a term that may have overdue keys")
		}
		_, err := c.DB(0).Get(t.Context(), "token", replkv.MaxStaleness(time.Minute))
		noErrors(t, err)
	})
}
