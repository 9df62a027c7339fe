//go:build full

package scenario

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
)

// TestProcesses uses real processes to test what the README promises: any node accepts reads and
// writes, and the cluster survives a SIGKILL of the leader, a long outage of one node, and a
// SIGKILL of all nodes at once.
func TestProcesses(t *testing.T) {
	sweep.Alone(t, "builds and kills processes")
	c := newCluster(t)
	ctx := t.Context()
	lead, followers := c.leader()

	// Write through one follower and read through the other.
	if _, err := followers[0].text.Set(ctx, &replkvv1.TextSetRequest{Key: "username", Value: "admin"}); err != nil {
		t.Fatal(err)
	}
	got, err := followers[1].text.Get(ctx, &replkvv1.TextGetRequest{Key: "username"})
	if err != nil || got.Value != "admin" {
		t.Fatalf("Get through the other follower: %v, %v", got, err)
	}

	lead.Kill()
	took := c.wait("a write after the leader's death", 4*time.Second, func() bool {
		wctx, cancel := context.WithTimeout(ctx, 4*time.Second)
		defer cancel()
		_, err := followers[0].kv.Set(wctx, "after", []byte("kill"))
		return err == nil
	})
	t.Logf("first write %v after SIGKILL of the leader", took)
	c.start(lead)
	c.caughtUp(lead, 20*time.Second)
	c.equal()

	c.Kill()
	for _, n := range c.nodes {
		c.start(n)
	}
	c.leader()
	for key, want := range map[string]string{"username": "admin", "after": "kill"} {
		if item, err := c.nodes[1].kv.Get(ctx, key); err != nil || string(item.Value) != want {
			t.Fatalf("%s after all were killed: %+v, %v", key, item, err)
		}
	}
	c.away(12_000)
}

// away kills a follower, writes n values, and restarts the follower. By then, the log entries that
// it needs have been deleted, so it must be sent a snapshot.
func (c *cluster) away(n int) {
	c.t.Helper()
	_, followers := c.leader()
	gone := followers[0]
	gone.Kill()
	lead, _ := c.leader()
	began := time.Now()
	value := []byte(strings.Repeat("x", 8<<10))
	var wg sync.WaitGroup
	const workers = 256
	for w := range workers {
		wg.Go(func() {
			for i := w; i < n; i += workers {
				if _, err := lead.kv.Set(c.t.Context(), fmt.Sprintf("key-%05d", i), value); err != nil {
					c.t.Errorf("write %d: %v", i, err)
					return
				}
			}
		})
	}
	wg.Wait()
	c.t.Logf("%d writes of 8 KiB through gRPC in %v", n, time.Since(began))
	c.start(gone)
	c.t.Logf("caught up in %v", c.caughtUp(gone, time.Minute))
	// Make sure that there was a snapshot. Otherwise, the test would prove nothing.
	c.awaitOutput(gone, "snapshot installed", 5*time.Second)
	c.equal()
}

// equal scans every node's state and compares the results.
func (c *cluster) equal() {
	c.t.Helper()
	last := c.nodes[len(c.nodes)-1]
	rev, err := last.kv.Revision(c.t.Context())
	if err != nil {
		c.t.Fatal(err)
	}
	var first []byte
	for _, n := range c.nodes {
		items := 0
		hash := sha256.New()
		for item, err := range n.kv.Scan(c.t.Context(), kv.All(), kv.AtRevision(rev)) {
			if err != nil {
				c.t.Fatalf("scan of node %s: %v", n.ID, err)
			}
			fmt.Fprintf(hash, "%d %s%d %s%d %d %d", len(item.Key), item.Key, len(item.Value), item.Value, item.CreateRevision, item.ModRevision, item.Version)
			items++
		}
		if sum := hash.Sum(nil); first == nil {
			first = sum
		} else if !bytes.Equal(sum, first) {
			c.t.Errorf("node %s has different data from the nodes before it (%d items)", n.ID, items)
		}
	}
}
