//go:build full

package scenario

import (
	"context"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// TestRollingRestart restarts the nodes one at a time under load, after increasingly long absences.
// Calls through running nodes must not fail, and each node must serve reads soon after its restart,
// no matter how long it was away.
func TestRollingRestart(t *testing.T) {
	if os.Getenv("REPLKV_RESTARTS") == "" {
		sweep.Alone(t, "builds and restarts processes")
	}
	// The limit is longer than the 1 s that we promise, because other tests may be running at the same
	// time. Set REPLKV_RESTARTS only if the machine is otherwise idle.
	away, limit := []time.Duration{time.Second, 4 * time.Second, 11 * time.Second}, 5*time.Second
	if os.Getenv("REPLKV_RESTARTS") != "" {
		away, limit = nil, time.Second
		for i := 1; i <= 15; i++ {
			away = append(away, time.Duration(i)*time.Second)
		}
	}
	c := newCluster(t)
	c.leader()
	load := make([]*callers, len(c.nodes))
	for i, n := range c.nodes {
		c.caughtUp(n, 20*time.Second)
		load[i] = n.call(t)
	}
	for i, d := range away {
		which := i % len(c.nodes)
		n := c.nodes[which]
		load[which].end()
		if err := n.Stop(); err != nil {
			t.Errorf("node %s: %v", n.ID, err)
		}
		time.Sleep(d) // how long the node is down
		// This includes the time until the process calls Open, so it is stricter than what we promise.
		began := time.Now()
		c.start(n)
		c.awaitOutput(n, "is ready at", 20*time.Second)
		took := time.Since(began)
		t.Logf("node %s was away for %v and was ready %v after its process was started", n.ID, d, took)
		if took > limit {
			t.Errorf("node %s took %v to become ready", n.ID, took)
		}
		load[which] = n.call(t)
	}
	calls := int64(0)
	for _, l := range load {
		l.end()
		calls += l.n.Load()
	}
	t.Logf("%d calls in total", calls)
}

// callers write and read through one node until they are stopped.
type callers struct {
	stop atomic.Bool
	wg   sync.WaitGroup
	n    atomic.Int64
}

func (n *node) call(t *testing.T) *callers {
	l := &callers{}
	for i := range 8 {
		key := fmt.Sprintf("%s-%d", n.ID, i)
		l.wg.Go(func() {
			for j := 0; !l.stop.Load(); j++ {
				want := fmt.Sprint(j)
				// These are plain RPCs without retries.
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				_, err := n.text.Set(ctx, &replkvv1.TextSetRequest{Key: key, Value: want})
				if err == nil {
					var got *replkvv1.TextGetResponse
					if got, err = n.text.Get(ctx, &replkvv1.TextGetRequest{Key: key}); err == nil && got.GetValue() != want {
						err = fmt.Errorf("read %q after writing %q", got.GetValue(), want)
					}
				}
				cancel()
				if err != nil {
					t.Errorf("through node %s, which is up: %v", n.ID, err)
					return
				}
				l.n.Add(1)
			}
		})
	}
	return l
}

func (l *callers) end() {
	l.stop.Store(true)
	l.wg.Wait()
}
