//go:build full

package scenario

import (
	"context"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/internal/testkit/process"
)

// cluster is a set of node processes on loopback.
type cluster struct {
	*process.Cluster
	t     *testing.T
	bin   string
	nodes []*node
}

type node struct {
	*process.Member
	kv     *client.Client
	status replkvv1.ClusterClient
	text   replkvv1.TextKVClient
}

func newCluster(t *testing.T) *cluster {
	dir := t.TempDir()
	procs, err := process.NewCluster(dir, "1", "2", "3")
	if err != nil {
		t.Fatal(err)
	}
	c := &cluster{Cluster: procs, t: t, bin: filepath.Join(dir, "node")}
	if out, err := exec.Command("go", "build", "-o", c.bin, "../../examples/node").CombinedOutput(); err != nil {
		t.Fatalf("build examples/node: %v\n%s", err, out)
	}
	c.EndWith(t)
	t.Cleanup(c.stop)
	for _, m := range c.Members {
		c.nodes = append(c.nodes, c.connect(m))
	}
	for _, n := range c.nodes {
		c.start(n)
	}
	return c
}

func (c *cluster) connect(m *process.Member) *node {
	c.t.Helper()
	conn, err := grpc.NewClient(m.Addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { conn.Close() })
	n := &node{Member: m, status: replkvv1.NewClusterClient(conn), text: replkvv1.NewTextKVClient(conn)}
	if n.kv, err = client.Dial(client.Config{Endpoints: []string{n.Addr}, Insecure: true}); err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { n.kv.Close() })
	return n
}

func (c *cluster) start(n *node) {
	c.t.Helper()
	if err := n.Start(exec.Command(c.bin, "-v", "-addr", n.Addr, "-dir", n.Dir, n.ID, c.Table(n.Member))); err != nil {
		c.t.Fatal(err)
	}
}

// stop checks that all nodes exit cleanly if they are interrupted at the same time.
func (c *cluster) stop() {
	if c.t.Failed() {
		return
	}
	var wg sync.WaitGroup
	for _, n := range c.nodes {
		wg.Go(func() {
			if err := n.Stop(); err != nil {
				c.t.Errorf("node %s did not exit cleanly: %v", n.ID, err)
			}
		})
	}
	wg.Wait()
}

// awaitOutput waits until a node has written text.
func (c *cluster) awaitOutput(n *node, text string, within time.Duration) {
	c.t.Helper()
	if err := n.Await(text, within); err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) wait(what string, within time.Duration, ok func() bool) time.Duration {
	c.t.Helper()
	began := time.Now()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for !ok() {
		if time.Since(began) > within {
			c.t.Fatalf("%s: not within %v", what, within)
		}
		<-tick.C
	}
	return time.Since(began)
}

func (n *node) get(ctx context.Context) (*replkvv1.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return n.status.Status(ctx, &replkvv1.StatusRequest{})
}

// leader waits for a leader, and returns it and the followers.
func (c *cluster) leader() (lead *node, followers []*node) {
	c.t.Helper()
	c.wait("a leader", 20*time.Second, func() bool {
		lead, followers = nil, nil
		for _, n := range c.nodes {
			if !n.Up() {
				continue
			}
			s, err := n.get(c.t.Context())
			if err != nil {
				return false
			}
			if s.Role == "leader" {
				lead = n
			} else {
				followers = append(followers, n)
			}
		}
		return lead != nil
	})
	return lead, followers
}

// caughtUp waits until a node has applied everything that the leader has.
func (c *cluster) caughtUp(n *node, within time.Duration) time.Duration {
	c.t.Helper()
	lead, _ := c.leader()
	want, err := lead.get(c.t.Context())
	if err != nil {
		c.t.Fatal(err)
	}
	return c.wait("node "+n.ID+" to catch up", within, func() bool {
		s, err := n.get(c.t.Context())
		return err == nil && s.AppliedIndex >= want.AppliedIndex
	})
}
