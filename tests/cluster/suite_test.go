package cluster_test

import (
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/kvtest"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
)

// TestKVInEachMode runs the suite of KV through a follower.
func TestKVInEachMode(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	for name, mode := range map[string]Option{
		"README":         func(*Cluster) {},
		"InitialCluster": manual,
		"Peers":          WithConfig(func(_ int, cfg *replkv.Config) { cfg.InitialCluster, cfg.Peers = nil, peers(0, 1, 2) }),
		"Join": func(c *Cluster) {
			c.in.Registry = new(cluster.Registry)
			for _, m := range c.in.Members {
				c.in.Registry.List(m.Addr, true)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			kvtest.Each(t, func(t *testing.T, test func(*testing.T, kv.KV)) {
				synctest.Test(t, func(t *testing.T) {
					c := NewCluster(t, 3, mode)
					test(t, c.DB((c.Leader()+1)%3))
				})
			})
		})
	}
}
