package scenario

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/client"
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
	cmd      *exec.Cmd
	log      *syncBuffer
	kv       *client.Client
	status   replkvv1.ClusterClient
	text     replkvv1.TextKVClient
}

// syncBuffer collects a process's output.
type syncBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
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
	n := &node{id: fmt.Sprint(len(c.nodes) + 1), addr: freeAddr(c.t)}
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

// freeAddr returns an address with a port that is currently free.
func freeAddr(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return l.Addr().String()
}

func (c *cluster) start(n *node) {
	c.t.Helper()
	var peers []string
	for _, p := range c.nodes {
		if p != n {
			peers = append(peers, p.id+"="+p.addr)
		}
	}
	n.log = &syncBuffer{}
	n.cmd = exec.Command(c.bin, "-v", "-addr", n.addr, "-dir", filepath.Join(c.dir, "data-"+n.id), n.id, strings.Join(peers, ","))
	n.cmd.Stdout, n.cmd.Stderr = n.log, n.log
	if err := n.cmd.Start(); err != nil {
		c.t.Fatal(err)
	}
}

// kill kills nodes with SIGKILL.
func (c *cluster) kill(nodes ...*node) {
	c.t.Helper()
	for _, n := range nodes {
		if err := n.cmd.Process.Kill(); err != nil {
			c.t.Fatal(err)
		}
	}
	for _, n := range nodes {
		n.cmd.Wait()
		n.cmd = nil
	}
}

func (c *cluster) close() {
	for _, n := range c.nodes {
		if n.cmd != nil {
			n.cmd.Process.Signal(os.Interrupt)
		}
	}
	for _, n := range c.nodes {
		if n.cmd != nil {
			if err := n.cmd.Wait(); err != nil && !c.t.Failed() {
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
			if n.cmd == nil {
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
