package cluster_test

import (
	"testing"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/rpc/peerlist"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/replkvtest"
	"github.com/replkv/replkv/store/disk"
)

const (
	timeout         = cluster.Timeout
	electionTimeout = cluster.ElectionTimeout
)

// Cluster is a replkvtest.Cluster with access to its members' disks and network.
type Cluster struct {
	*replkvtest.Cluster
	t      testing.TB
	in     *cluster.Cluster
	wrap   func(i int, fs disk.FS) disk.FS // wraps a member's disk, to inject faults
	config func(i int, cfg *replkv.Config)
	edges  func(i int, e *hook.Edges)

	electionTimeout time.Duration
	manual          bool
	majority        bool
}

type Option func(*Cluster)

func WithConfig(change func(i int, cfg *replkv.Config)) Option {
	return func(c *Cluster) { c.config = change }
}

// patient sets the election timeout. Heartbeats take most of the CPU time of an idle cluster, so a
// test that lets much time pass is cheaper with a long one.
func patient(electionTimeout time.Duration) Option {
	return func(c *Cluster) { c.electionTimeout = electionTimeout }
}

// manual selects InitialCluster, Join and InsecurePeers, without Voters. It is for tests of that
// way to bootstrap a cluster, and for those in which an operator manages the members.
func manual(c *Cluster) { c.manual = true }

// byMajority is like manual, but a majority of InitialCluster starts the cluster, as in replkv-etcd.
func byMajority(c *Cluster) {
	c.manual = true
	c.majority = true
}

const clusterSecret = "k3Jq8ZpW1xVb7Nc5Rt2Ym9Ld4Hs6Fg0AeUoIiXzQwPl"

// asInReadme gives member i Peers, Voters and Secret, unless the test has chosen another mode.
func (c *Cluster) asInReadme(i int, cfg *replkv.Config) {
	if c.manual || c.in.Registry != nil || !cfg.InsecurePeers || cfg.Voters > 0 || cfg.Peers != "" {
		return
	}
	var list []replkv.Member
	for _, m := range c.in.Members[:max(c.in.Bootstrapped, i+1)] {
		list = append(list, replkv.Member{ID: m.ID, Addr: m.Addr})
	}
	cfg.InitialCluster = nil
	cfg.Join = nil
	cfg.InsecurePeers = false
	cfg.Peers = peerlist.Format(list...)
	cfg.Voters = c.in.Bootstrapped
	cfg.Secret = clusterSecret
}

// NewCluster is like replkvtest.NewCluster, but its members have the README's settings by default.
func NewCluster(t testing.TB, n int, opts ...Option) *Cluster {
	t.Helper()
	c := assemble(t, n, opts...)
	if err := c.in.Start(); err != nil {
		t.Fatal(err)
	}
	return c
}

// assemble creates a cluster whose members are all down.
func assemble(t testing.TB, n int, opts ...Option) *Cluster {
	c := &Cluster{t: t, in: cluster.New(n), electionTimeout: electionTimeout}
	for _, o := range opts {
		o(c)
	}
	c.in.Config = func(i int, cfg *replkv.Config) {
		cfg.ElectionTimeout = c.electionTimeout
		bridge.BootstrapOf(cfg).Majority = c.majority
		if c.config != nil {
			c.config(i, cfg)
		}
		c.asInReadme(i, cfg)
	}
	c.in.Edges = func(i int, e *hook.Edges) {
		if c.wrap != nil {
			e.FS = c.wrap(i, e.FS)
		}
		if c.edges != nil {
			c.edges(i, e)
		}
	}
	c.Cluster = cluster.Manage(t, c.in).(*replkvtest.Cluster)
	return c
}

// wait waits until ok returns true. If it gives up, it says where each member stands.
func (c *Cluster) wait(what string, ok func() bool) {
	c.t.Helper()
	if err := c.in.Await(c.in.Timeout(), ok); err != nil {
		for _, i := range c.in.Up() {
			s := c.in.DB(i).Status()
			c.t.Logf("member %d: %s in term %d, log %d to %d, applied %d, %d snapshots installed", i, s.Role, s.Term,
				hook.Inspect(c.in.DB(i)).FirstIndex(), s.LastLogIndex, s.AppliedIndex, c.snapshotsInstalled(i))
		}
		c.t.Fatalf("waiting for %s: %v", what, err)
	}
}

// watch is like wait, but checks every 5 ms. It is for states that pass quickly, and for
// measurements.
func (c *Cluster) watch(what string, ok func() bool) {
	c.t.Helper()
	for end := time.Now().Add(c.in.Timeout()); !ok(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			c.t.Fatalf("waiting for %s: timed out", what)
		}
	}
}
