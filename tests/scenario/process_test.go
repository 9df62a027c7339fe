package scenario

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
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
	t     *testing.T
	bin   string
	dir   string
	nodes []*node
}

type node struct {
	id, addr string
	proc     *process.Process // nil while the node is down
	log      *process.Log
	kv       *client.Client
	status   replkvv1.ClusterClient
	text     replkvv1.TextKVClient
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{t: t, dir: t.TempDir()}
	c.bin = filepath.Join(c.dir, "node")
	if out, err := exec.Command("go", "build", "-o", c.bin, "../../examples/node").CombinedOutput(); err != nil {
		t.Fatalf("build examples/node: %v\n%s", err, out)
	}
	t.Cleanup(c.close)
	for range 3 {
		c.add()
	}
	for _, n := range c.nodes {
		c.start(n)
	}
	return c
}

// add adds a node that is not running yet, and connects to its address.
func (c *cluster) add() {
	c.t.Helper()
	addr, err := process.ReserveAddr()
	if err != nil {
		c.t.Fatal(err)
	}
	n := &node{id: fmt.Sprint(len(c.nodes) + 1), addr: addr}
	c.nodes = append(c.nodes, n)
	conn, err := grpc.NewClient(n.addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { conn.Close() })
	n.status, n.text = replkvv1.NewClusterClient(conn), replkvv1.NewTextKVClient(conn)
	if n.kv, err = client.Dial(client.Config{Endpoints: []string{n.addr}, Insecure: true}); err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { n.kv.Close() })
}

func (c *cluster) start(n *node) {
	c.t.Helper()
	var peers []string
	for _, p := range c.nodes {
		if p != n {
			peers = append(peers, p.id+"="+p.addr)
		}
	}
	n.log = &process.Log{}
	cmd := exec.Command(c.bin, "-v", "-addr", n.addr, "-dir", filepath.Join(c.dir, "data-"+n.id), n.id, strings.Join(peers, ","))
	cmd.Stdout, cmd.Stderr = n.log, n.log
	var err error
	if n.proc, err = process.Start(cmd); err != nil {
		c.t.Fatal(err)
	}
}

// kill kills nodes with SIGKILL.
func (c *cluster) kill(nodes ...*node) {
	c.t.Helper()
	for _, n := range nodes {
		if err := n.proc.Signal(os.Kill); err != nil {
			c.t.Fatal(err)
		}
	}
	for _, n := range nodes {
		n.proc.Wait()
		n.proc = nil
	}
}

func (c *cluster) close() {
	for _, n := range c.nodes {
		if n.proc != nil {
			n.proc.Signal(os.Interrupt)
		}
	}
	for _, n := range c.nodes {
		if n.proc != nil {
			if err := n.proc.Wait(); err != nil && !c.t.Failed() {
				c.t.Errorf("node %s did not exit cleanly: %v", n.id, err)
			}
		}
		if c.t.Failed() {
			c.t.Logf("node %s:\n%s", n.id, n.log)
		}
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
			if n.proc == nil {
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
	return c.wait("node "+n.id+" to catch up", within, func() bool {
		s, err := n.get(c.t.Context())
		return err == nil && s.AppliedIndex >= want.AppliedIndex
	})
}
