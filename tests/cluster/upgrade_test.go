package cluster_test

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/replkvtest"
)

const year = 365 * 24 * time.Hour

// mixed is a cluster in which some members appear as releases of format 1.
type mixed struct {
	*Cluster
	old map[int]bool
}

// newMixed starts a cluster of three founders. The listed members are old until they are upgraded.
func newMixed(t *testing.T, old []int, opts ...Option) mixed {
	c := mixed{assemble(t, 3, append(opts, manual)...), map[int]bool{}}
	for _, i := range old {
		c.old[i] = true
	}
	c.in.Edges = func(i int, e *hook.Edges) { e.Format1 = c.old[i] }
	for i := range 3 {
		c.Restart(i)
	}
	c.WaitReady()
	return c
}

func (c mixed) upgrade(members ...int) {
	for _, i := range members {
		c.Stop(i)
		c.old[i] = false
		c.Restart(i)
	}
}

// wantFormat checks the format after enough time for a cluster to raise it by itself.
func (c *Cluster) wantFormat(want replkv.Format) {
	c.t.Helper()
	time.Sleep(20 * electionTimeout)
	for _, i := range c.in.Up() {
		if got := c.DB(i).Status().Format; got != want {
			c.t.Fatalf("member %d has format %d, want %d", i, got, want)
		}
	}
}

func wantNotDone(t *testing.T, err, want error, text string) {
	t.Helper()
	if !errors.Is(err, want) || replkv.OutcomeOf(err) != replkv.OutcomeNotDone || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v (%v), want %v with %q, not done", err, replkv.OutcomeOf(err), want, text)
	}
}

func TestRollingUpgrade(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := newMixed(t, []int{0, 1, 2})
		c.upgrade(0, 1)
		c.wantFormat(1) // also lets a leader settle, because a request to one that has just stopped has an unknown outcome
		for i := range 2 {
			wantNotDone(t, c.DB(i).Upgrade(ctx), replkv.ErrUnsafeChange, "unknown to m2")
		}
		c.upgrade(2)
		c.wantFormat(1)
		for _, m := range c.DB(0).Status().Members {
			if m.NewestFormat != command.NewestFormat || m.Version == "" {
				t.Errorf("%s is reported with format %d and version %q", m.ID, m.NewestFormat, m.Version)
			}
		}
		long := replkv.SetOp("k", nil)
		long.TTL = year
		_, grantErr := c.DB(0).Grant(ctx, year)
		_, setErr := c.DB(1).Set(ctx, "k", nil, replkv.TTL(year))
		_, txnErr := c.DB(2).Txn(ctx, replkv.Txn{Then: []replkv.Op{long}})
		_, addErr := c.DB(0).Add(ctx, "n", 1)
		_, remoteErr := c.Client(1).Add(ctx, "n", 1)
		_, stepErr := c.Client(2).Txn(ctx, replkv.Txn{Else: []replkv.Op{replkv.TxnOp(replkv.Txn{Then: []replkv.Op{replkv.AddOp("n", 1)}})}})
		for _, err := range []error{grantErr, setErr, txnErr, addErr, remoteErr, stepErr} {
			wantNotDone(t, err, replkv.ErrUpgradeNeeded, "replkv upgrade")
		}

		if _, err := c.DB(0).AddNonvoter(ctx, "absent", "absent:1"); err != nil {
			t.Fatal(err)
		}
		wantNotDone(t, c.DB(0).Upgrade(ctx), replkv.ErrUnsafeChange, "absent")
		if _, err := c.DB(0).Remove(ctx, "absent"); err != nil {
			t.Fatal(err)
		}
		c.wantFormat(1)

		if err := errors.Join(c.Client((c.Leader()+1)%3).Upgrade(ctx), c.DB(0).Upgrade(ctx)); err != nil {
			t.Fatal(err)
		}
		c.wantFormat(command.NewestFormat)
		id, err := c.DB(1).Grant(ctx, replkv.MaxLongLeaseTTL)
		if err != nil {
			t.Fatal(err)
		}
		c.Crash(c.Leader())
		time.Sleep(time.Minute)
		if info, err := c.DB(c.Leader()).TimeToLive(ctx, id); err != nil || info.Remaining < replkv.MaxLongLeaseTTL-time.Hour {
			t.Errorf("the longest lease after a change of leader: %+v, %v", info, err)
		}
	})
}

func TestNewClusterRaisesItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := assemble(t, 3, manual)
		c.Restart(0)
		c.Restart(1)
		c.WaitReady()
		c.wantFormat(1)
		c.Stop(0) // the cluster stays new across restarts
		c.Restart(0)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := c.DB(0).Grant(ctx, year)
		wantNotDone(t, err, replkv.ErrUpgradeNeeded, "m2")
		granted := make(chan error)
		go func() {
			_, err := c.DB(1).Grant(t.Context(), year)
			granted <- err
		}()
		time.Sleep(2 * time.Second)
		c.Restart(2)
		if err := <-granted; err != nil {
			t.Errorf("a call that waited for the last founder: %v", err)
		}
		c.wantFormat(command.NewestFormat)
	})
}

func TestSingleStoreRaisesItself(t *testing.T) {
	if _, err := replkvtest.Open(t).Grant(t.Context(), year); err != nil {
		t.Error(err)
	}
}

func TestOldFounderKeepsFormat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMixed(t, []int{2})
		c.wantFormat(1)
		c.upgrade(2)
		c.wantFormat(1)
	})
}

func TestRemovedOldFounderKeepsFormat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMixed(t, []int{2})
		c.wantFormat(1)
		c.Remove(0, 2)
		c.wantFormat(1)
	})
}

func TestAutoUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMixed(t, []int{0, 1, 2}, WithConfig(func(_ int, cfg *replkv.Config) { cfg.AutoUpgrade = true }))
		c.upgrade(0, 1)
		c.wantFormat(1)
		c.upgrade(2)
		c.wantFormat(command.NewestFormat)
	})
}

func TestRestoreKeepsFormat(t *testing.T) {
	sweep.Heavy(t)
	for format, old := range map[replkv.Format][]int{1: {0}, command.NewestFormat: nil} {
		synctest.Test(t, func(t *testing.T) {
			c := newMixed(t, old)
			c.wantFormat(format)
			var backup bytes.Buffer
			if _, err := c.DB(1).Backup(t.Context(), &backup); err != nil {
				t.Fatal(err)
			}
			restored(t, 3, backup.Bytes()).wantFormat(format)
		})
	}
}

func TestOldMemberCannotJoin(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := newMixed(t, []int{3})
		c.wantFormat(command.NewestFormat)
		i := c.in.Add()
		c.in.Members[i].Out = true
		err := c.in.Open(i) // the refusal may arrive before Open returns
		if err == nil {
			<-c.DB(i).Done()
			err = c.DB(i).Err()
		}
		if !errors.Is(err, replkv.ErrFormatTooNew) {
			t.Errorf("the old member stopped with %v", err)
		}
		if m, err := c.DB(0).Members(t.Context()); err != nil || len(m.Members) != 3 {
			t.Errorf("members: %+v, %v", m, err)
		}

		c.Stop(2)
		c.old[2] = true
		c.Restart(2)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if err := c.DB(2).Ready(ctx); err == nil {
			t.Error("the cluster serves a member that does not know its format")
		}
		c.upgrade(2)
	})
}

// TestFormat5StaysUntilUpgrade checks that the previous format is no fault, so that members can go
// back for as long as their owner likes.
func TestFormat5StaysUntilUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := assemble(t, 3)
		release := command.Format5
		c.in.Edges = func(_ int, e *hook.Edges) { e.NewestFormat = release }
		for i := range 3 {
			c.Restart(i)
		}
		c.WaitReady()
		for _, release = range []replkv.Format{command.NewestFormat, command.Format5, command.NewestFormat} {
			for i := range 3 {
				c.Stop(i)
				c.Restart(i)
				c.WaitReady()
			}
			c.wantFormat(command.Format5)
			for i := range 3 {
				if h := c.DB(i).Status().Health; h.State != replkv.Healthy || h.Advice != "" {
					t.Errorf("member %d knows format %d, and reports %+v", i, release, h)
				}
			}
		}
		noErrors(t, c.DB(0).Upgrade(t.Context()))
		c.wantFormat(command.NewestFormat)
	})
}
