package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
)

// nameServer resolves each name within the namespace of the member that asks.
type nameServer struct {
	mu         sync.Mutex // protects the fields below
	records    map[record][]string
	namespaces map[int]string // by member; production unless listed
	names      map[int]string // the Join of each member; cluster.Name unless listed
	down       bool
}

type record struct{ namespace, name string }

const production, staging = "", "staging"

func (s *nameServer) change(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

func (s *nameServer) set(namespace, name string, addrs ...string) {
	s.change(func() { s.records[record{namespace, name}] = addrs })
}

// asker is the hook.Names of one member.
type asker struct {
	*nameServer
	namespace, addr string
}

func (a asker) LookUp(_ context.Context, name string) ([]string, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.down {
		return nil, errors.New("the name server does not answer")
	}
	return slices.Clone(a.records[record{a.namespace, name}]), nil
}

func (a asker) Own(addrs []string) (string, bool) { return a.addr, slices.Contains(addrs, a.addr) }

// inProduction runs a test on three replicas that have written the key "first".
func inProduction(t *testing.T, test func(t *testing.T, c *Cluster, s *nameServer)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, s := assembleProduction(t)
		if err := c.in.Start(); err != nil {
			t.Fatal(err)
		}
		c.writes(0, "first")
		test(t, c, s)
	})
}

// assembleProduction returns three replicas that have not been started.
func assembleProduction(t *testing.T) (*Cluster, *nameServer) {
	c := assembleReplicas(t, 3)
	s := &nameServer{records: map[record][]string{}, namespaces: map[int]string{}, names: map[int]string{}}
	c.edges = func(i int, e *hook.Edges) { e.Names = asker{s, s.namespaces[i], c.in.At(i).Addr} }
	c.config = func(i int, cfg *replkv.Config) {
		if cfg.ReplaceAfter = silence; s.names[i] != "" {
			cfg.Join = []string{s.names[i]}
		}
	}
	s.set(production, cluster.Name, "m0:1", "m1:1", "m2:1")
	return c, s
}

func TestStaleRecordOfAnotherEnvironment(t *testing.T) {
	inProduction(t, func(t *testing.T, c *Cluster, s *nameServer) {
		s.set(staging, cluster.Name, "m1:1", "m3:1", "m4:1", "m5:1")
		for range 3 {
			i := c.in.Add()
			s.namespaces[i], c.in.At(i).Out = staging, true
			c.Restart(i)
		}
		c.says(3, "may belong to another environment")
		s.set(staging, cluster.Name, "m3:1", "m4:1", "m5:1")
		c.settles(3, "m3 m4 m5")
		c.settles(0, "m0 m1 m2")
	})
}

func TestCopiedVolumes(t *testing.T) {
	for name, config := range map[string]func(int, *replkv.Config){
		"in another namespace": nil,
		"run alone": func(_ int, cfg *replkv.Config) {
			cfg.Addr = "m3:1"
			cfg.Join = nil
			cfg.Voters = 0
		},
		"with a list": func(_ int, cfg *replkv.Config) { cfg.Join, cfg.Peers = nil, "m0=m4:1,m1=m5:1,m2=m3:1" },
	} {
		t.Run(name, func(t *testing.T) { copyIsRefused(t, config) })
	}
}

func copyIsRefused(t *testing.T, config func(int, *replkv.Config)) {
	inProduction(t, func(t *testing.T, c *Cluster, s *nameServer) {
		c.Lead(0)
		c.finds(2, "first")
		copied := disk.Crash(c.in.At(2).FS, 0)
		c.Crash(2) // so no twin speaks against the copy
		i := c.in.Add()
		s.namespaces[i] = staging
		s.set(staging, cluster.Name, "m3:1")
		c.in.At(i).ID = "m2"
		c.in.At(i).FS = copied
		c.in.At(i).Out = true
		usual := c.config
		c.config = config
		c.Restart(i)
		c.config = usual
		c.says(i, "may belong to another environment")
		time.Sleep(2 * silence)
		c.Restart(2)
		c.settles(2, "m0 m1 m2")
		if c.writes(2, "second"); c.passesReadyz(i) {
			t.Error("the copy is ready")
		}
	})
}

func TestRolloutUnderAnotherName(t *testing.T) {
	sweep.Heavy(t)
	inProduction(t, func(t *testing.T, c *Cluster, s *nameServer) {
		const renamed = "renamed:1"
		running := []string{"m0:1", "m1:1", "m2:1"}
		for old := range 3 {
			i := c.in.Add()
			s.names[i], running = renamed, append(running, c.in.At(i).Addr)
			s.set(production, renamed, running...) // the first name never resolves to the new replicas
			c.Restart(i)
			c.watch("the new replica to be ready", func() bool { return c.passesReadyz(i) })
			c.retire(old)
			running = running[1:]
		}
		c.settles(5, "m3 m4 m5")
		c.finds(5, "first")
	})
}

func TestAllReplicasMoveToAnotherName(t *testing.T) {
	inProduction(t, func(t *testing.T, c *Cluster, s *nameServer) {
		c.retire(0, 1, 2)
		s.set(production, cluster.Name)
		s.set(production, "moved:1", "n0:1", "n1:1", "n2:1")
		for i := range 3 {
			s.names[i] = "moved:1"
			c.in.At(i).Addr = fmt.Sprintf("n%d:1", i)
			c.in.At(i).Out = false
			c.Restart(i)
		}
		c.settles(0, "m0 m1 m2")
		c.finds(2, "first")
	})
}

func TestRestartWithoutTheNameServer(t *testing.T) {
	inProduction(t, func(t *testing.T, c *Cluster, s *nameServer) {
		s.change(func() { s.down = true })
		for i := range 3 {
			c.Crash(i)
		}
		for i := range 2 {
			c.Restart(i)
		}
		c.writes(0, "second")
		c.watch("a member to be ready", func() bool { return c.passesReadyz(1) })
	})
}

// TestNameOfOneMember covers a replica that has an Addr, and whose name stands only for one member
// at first.
func TestNameOfOneMember(t *testing.T) {
	for name, stale := range map[string]bool{"a stale record": true, "that member's own name": false} {
		t.Run(name, func(t *testing.T) {
			inProduction(t, func(t *testing.T, c *Cluster, s *nameServer) {
				i := c.in.Add()
				c.config = func(_ int, cfg *replkv.Config) { cfg.Addr, cfg.Join = "m3:1", []string{"other:1"} }
				s.set(production, "other:1", "m1:1")
				c.Restart(i)
				c.says(i, "may belong to another environment")
				if !stale {
					c.settles(i, "m0 m1 m2 (m3)")
					return
				}
				s.set(production, "other:1", "m1:1", "m3:1")
				time.Sleep(4 * silence)
				c.settles(0, "m0 m1 m2")
				c.kill(i)
			})
		})
	}
}

// TestDrillLedByANewReplica runs copies of two members, whose cluster still lists the third one of
// production.
func TestDrillLedByANewReplica(t *testing.T) {
	inProduction(t, func(t *testing.T, c *Cluster, s *nameServer) {
		c.in.MayDiffer = true
		c.config = func(_ int, cfg *replkv.Config) { cfg.ReplaceAfter = time.Hour }
		c.finds(0, "first")
		c.finds(1, "first")
		s.set(staging, cluster.Name, "m3:1", "m4:1", "m5:1")
		for i := range 3 {
			m := c.in.At(c.in.Add())
			if s.namespaces[3+i], m.Out = staging, true; i < 2 {
				m.ID, m.FS = c.in.At(i).ID, disk.Crash(c.in.At(i).FS, 0)
			}
		}
		c.Partition([]int{0, 1, 2}, []int{3, 4, 5})
		for i := 3; i < 6; i++ {
			c.Restart(i)
		}
		c.wait("the new replica to vote", func() bool { return c.seats(5) == "m0 m1 (m2) m5" })
		if err := c.DB(5).TransferLeadership(t.Context(), "m5"); err != nil {
			t.Fatal(err)
		}
		c.writes(5, "drill")
		c.Heal()
		time.Sleep(2 * silence)
		if _, err := c.DB(2).Get(t.Context(), "drill"); !errors.Is(err, replkv.ErrNotFound) {
			t.Errorf("production reads the key of the drill: %v", err)
		}
		c.settles(0, "m0 m1 m2")
		c.kill(3, 4, 5)
	})
}

func TestRenamedWhileAVoterIsDown(t *testing.T) {
	inProduction(t, func(t *testing.T, c *Cluster, s *nameServer) {
		c.Lead(0)
		c.Stop(1)
		c.kill(2)
		s.set(production, cluster.Name)
		s.set(production, "renamed:1", "m0:1", "n1:1")
		s.names[1], c.in.At(1).Addr = "renamed:1", "n1:1"
		c.Restart(1)
		c.writes(1, "k")
	})
}
