package cluster_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/bridge"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/store/disk"
)

// The tests in this file check that no empty cluster starts beside existing data.

// transcript collects the log of one member over all its starts.
type transcript struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *transcript) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *transcript) logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

func (l *transcript) has(text string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Contains(l.text.String(), text)
}

// staysOut checks that member i has no cluster after a long wait, and that Ready gives the reason.
func (c *Cluster) staysOut(i int, reason string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 40*c.electionTimeout)
	defer cancel()
	if err := c.DB(i).Ready(ctx); err == nil || !strings.Contains(err.Error(), reason) {
		c.t.Fatalf("Ready on member %d returned %v, want %q", i, err, reason)
	}
	if s := c.DB(i).Status(); len(s.Members) > 0 || s.Health.State != replkv.Unavailable {
		c.t.Fatalf("member %d has the members %v, and is %v", i, s.Members, s.Health)
	}
}

// startEmpty starts stopped members with new disks. It returns their earlier disks.
func (c *Cluster) startEmpty(members ...int) (earlier []*disk.Mem) {
	for _, i := range members {
		earlier = append(earlier, c.in.At(i).FS)
		c.in.At(i).FS = disk.NewMem()
		c.Restart(i)
	}
	return earlier
}

func TestInitialClusterWaitsForTheMemberWithData(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3, manual)
		c.writes(2, "kept")
		for i := range 3 {
			c.Stop(i)
		}
		disks := c.startEmpty(0, 1)
		c.staysOut(0, "m2 does not answer")
		c.Restart(2)
		c.staysOut(1, "the cluster exists already")
		for i, fs := range disks {
			c.Stop(i)
			c.in.At(i).FS = fs
			c.Restart(i)
		}
		c.finds(0, "kept")
	})
}

func TestFirstMemberAdmitsOthersOnceItCannotStartAlone(t *testing.T) {
	t.Parallel()
	for name, settings := range map[string]struct{ alone, grown func(*replkv.Config) }{
		"InitialCluster, then Join": {
			alone: func(*replkv.Config) {},
			grown: func(cfg *replkv.Config) { cfg.Join = []string{"m1:1", "m2:1"} },
		},
		"a list that grows": {
			alone: func(cfg *replkv.Config) {
				cfg.InitialCluster = nil
				cfg.Peers = "m0=m0:1"
			},
			grown: func(cfg *replkv.Config) { cfg.Peers = peers(0, 1, 2) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { firstMemberGrows(t, settings.alone, settings.grown) })
		})
	}
}

func firstMemberGrows(t *testing.T, alone, grown func(*replkv.Config)) {
	const advice = "restart it with the same ID (--id m0)"
	var logs [3]transcript
	first := alone
	c := NewCluster(t, 1, manual, WithConfig(func(i int, cfg *replkv.Config) {
		bridge.BootstrapOf(cfg).SoleMemberMayGrow = false
		cfg.Logger = logs[i].logger()
		if i == 0 {
			first(cfg)
		}
	}))
	c.writes(0, "kept")
	c.Restart(c.in.Add())
	c.staysOut(1, advice)
	for i := range 2 {
		if !logs[i].has(advice) {
			t.Errorf("member %d has not logged the way out", i)
		}
	}
	for name, add := range map[string]func(context.Context, string, string, ...replkv.MemberOption) (replkv.Membership, error){
		"AddVoter":    c.DB(0).AddVoter,
		"AddNonvoter": c.DB(0).AddNonvoter,
	} {
		_, err := add(t.Context(), "m1", "m1:1")
		if !errors.Is(err, replkv.ErrUnsafeChange) || replkv.OutcomeOf(err) != replkv.OutcomeNotDone || !strings.Contains(err.Error(), advice) {
			t.Errorf("%s: %v", name, err)
		}
	}

	first = func(cfg *replkv.Config) {
		cfg.InitialCluster = nil
		grown(cfg)
	}
	c.Stop(0)
	c.Restart(0)
	c.Join()
	c.settles(1, "m0 m1 m2")
	for i := range 3 {
		c.Stop(i)
	}
	disks := c.startEmpty(0)
	c.staysOut(0, "")
	c.Stop(0)
	c.in.At(0).FS = disks[0]
	for i := range 3 {
		c.Restart(i)
	}
	c.finds(0, "kept")
}

// An earlier release may have grown a cluster from a member that lists only itself.
func TestGrownClusterWarnsOfItsFirstMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log transcript
		upgraded := false
		c := NewCluster(t, 1, manual, WithConfig(func(i int, cfg *replkv.Config) {
			bridge.BootstrapOf(cfg).SoleMemberMayGrow = !upgraded
			if i == 0 {
				cfg.Logger = log.logger()
			}
		}))
		c.Join()
		c.settles(0, "m0 m1")
		upgraded = true
		c.Stop(0)
		c.Restart(0)
		c.Lead(0)
		c.Join()
		c.settles(0, "m0 m1 m2")
		if !log.has("would start an empty cluster if it lost its directory") {
			t.Error("the first member has logged no warning")
		}
	})
}

func TestInitialMembersWaitBesideAnArchiveWithData(t *testing.T) {
	t.Parallel()
	for name, byName := range map[string]bool{"a name": true, "a list": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { foundersWaitBesideArchive(t, byName) })
		})
	}
}

func foundersWaitBesideArchive(t *testing.T, byName bool) {
	const reason = "the archive has data"
	var log transcript
	used := new(membucket.Bucket)
	buckets := []archive.Bucket{used, used, used}
	c := assemble(t, 3, patient(time.Second), WithConfig(func(i int, cfg *replkv.Config) {
		cfg.Archive.Bucket = buckets[i]
		if i == 2 {
			cfg.Logger = log.logger()
		}
	}))
	if byName {
		c.in.Registry = new(cluster.Registry)
	}
	for i := range 3 {
		if byName {
			c.in.Registry.List(c.in.At(i).Addr, true)
		}
		c.Restart(i)
	}
	c.writes(0, "archived")
	c.archived()

	// The archive does not keep a single empty member from joining.
	c.settles(0, "m0 m1 m2")
	c.loseDisks(1)
	c.within(1, replkv.Healthy, "")
	c.finds(1, "archived")

	c.loseDisks(0, 1, 2)
	c.staysOut(2, reason)
	c.says(0, reason)
	if !log.has(reason) {
		t.Error("the log lacks the reason")
	}

	// A majority that does not see the data must not start without the member that does.
	fresh := new(membucket.Bucket)
	buckets = []archive.Bucket{nil, fresh, used}
	c.loseDisks(0, 1)
	c.staysOut(0, "m2 cannot list its archive, or has found data there")
	c.staysOut(1, "m2 cannot list its archive, or has found data there")

	buckets = []archive.Bucket{fresh, fresh, fresh}
	c.loseDisks(0, 2)
	c.writes(1, "new")
}

func TestInitialMembersGoOnOnceTheArchiveAnswers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := new(membucket.Bucket)
		b.SetFaults(func(string, string) membucket.Fault { return membucket.Fail })
		c := assemble(t, 3, WithConfig(func(_ int, cfg *replkv.Config) { cfg.Archive.Bucket = b }))
		for i := range 3 {
			c.Restart(i)
		}
		c.staysOut(1, membucket.ErrFault.Error())
		b.SetFaults(nil)
		c.writes(1, "first")
	})
}
