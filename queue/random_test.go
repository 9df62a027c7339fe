package queue_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
)

// TestNoJobIsLost kills workers and leaders while jobs are added, fail and finish. Each job writes
// its result in the transaction that finishes it, so each result must have been written exactly
// once.
func TestNoJobIsLost(t *testing.T) {
	sweep.Heavy(t)
	for i := range sweep.Size(1, 30) {
		seed := sweep.Seed() + uint64(i)
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { synctest.Test(t, func(t *testing.T) { noJobIsLost(t, seed) }) })
	}
}

func noJobIsLost(t *testing.T, seed uint64) {
	total, crashes := 150, 3
	if testing.Short() {
		total, crashes = 30, 1
	}
	c, rng := replkvtest.NewCluster(t, 3), rand.New(rand.NewPCG(seed, 0))
	q := jobs{Store: c.Client(), Prefix: "q/", MaxAttempts: 100, LeaseTTL: 2 * time.Second, Backoff: func(int) time.Duration { return 200 * time.Millisecond }}
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()

	var rescued atomic.Int64
	start := func(q jobs) { // the worker dies with its store, and cannot put its jobs back
		wg.Go(func() {
			err := q.Work(ctx, 3, func(ctx context.Context, j *job) error {
				if j.LastError != "" && j.LastError != "fails" {
					rescued.Add(1)
				}
				var n uint64
				fmt.Sscan(j.Value, &n)
				rng := rand.New(rand.NewPCG(seed, n<<8+uint64(j.Attempt)))
				if time.Sleep(time.Duration(rng.IntN(800)) * time.Millisecond); rng.IntN(5) == 0 {
					return errors.New("fails")
				}
				_, err := q.Store.Update(ctx, func(tx *kv.Tx) error { return errors.Join(j.Finish(tx), tx.Set("results/"+j.Value, nil)) })
				return err
			})
			if !errors.Is(err, kv.ErrClosed) && !errors.Is(err, context.Canceled) {
				t.Errorf("Work: %v", err)
			}
		})
	}
	embedded := func(i int) {
		q := q
		q.Store = c.DB(i)
		start(q)
	}
	remote := func() *client.Client {
		q, conn := q, c.Client()
		q.Store = conn
		start(q)
		return conn
	}
	for i := range 3 {
		embedded(i)
	}
	conn, added := remote(), make(chan struct{})
	wg.Go(func() {
		defer close(added)
		for i := 0; i < total && ctx.Err() == nil; time.Sleep(30 * time.Millisecond) {
			if _, err := q.Enqueue(ctx, fmt.Sprint(i), queue.Dedup(fmt.Sprint(i), time.Hour), queue.Delay(time.Duration(i%3)*time.Second)); err == nil {
				i++
			}
		}
	})
	for range crashes {
		time.Sleep(time.Duration(700+rng.IntN(1000)) * time.Millisecond)
		must(t, conn.Close())
		conn = remote()
		leader := c.Leader()
		c.Delay((leader+1)%3, leader, 20*time.Millisecond) // so that the crash interrupts calls
		time.Sleep(200 * time.Millisecond)
		c.Crash(leader)
		c.Heal()
		c.Restart(leader)
		embedded(leader)
		c.WaitReady()
	}
	<-added
	wantCounts(t, q, queue.Counts{})
	for i := range total {
		if item, err := q.Store.Get(ctx, fmt.Sprint("results/", i)); item.Version != 1 {
			t.Errorf("job %d has finished %d times, %v", i, item.Version, err)
		}
	}
	if n, err := q.Store.Count(ctx, kv.Prefix("q/values/")); n != 0 || err != nil || rescued.Load() == 0 {
		t.Errorf("%d values are left, %v; %d attempts were interrupted", n, err, rescued.Load())
	}
}
