package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const warmUp = 500 * time.Millisecond

func key(i int) string { return fmt.Sprintf("key/%08d", i) }

func value() string {
	b := make([]byte, 256)
	for i := range b {
		b[i] = byte(rand.Uint32())
	}
	return string(b)
}

// parallel runs fn n times concurrently. It returns a function that waits for all runs and returns
// their errors.
func parallel(n int, fn func(i int) error) (wait func() error) {
	errs := make([]error, n)
	var running sync.WaitGroup
	for i := range n {
		running.Go(func() { errs[i] = fn(i) })
	}
	return func() error {
		running.Wait()
		return errors.Join(errs...)
	}
}

// fill writes all keys in batches.
func (c *cluster) fill(ctx context.Context, keys int) error {
	c.keys = keys
	const batch = 100
	var next atomic.Int64
	return parallel(4*clients, func(i int) error {
		for {
			from := int(next.Add(batch)) - batch
			if from >= keys {
				return nil
			}
			var puts []clientv3.Op
			for k := from; k < min(from+batch, keys); k++ {
				puts = append(puts, clientv3.OpPut(key(k), value()))
			}
			if _, err := c.clients[i%clients].Txn(ctx).Then(puts...).Commit(); err != nil {
				return err
			}
		}
	})()
}

// load measures how many times per second the callers can run op.
func load(callers int, op func(ctx context.Context, c *clientv3.Client, keys int) error) func(context.Context, *cluster) (result, error) {
	return func(ctx context.Context, c *cluster) (result, error) {
		var done atomic.Int64
		var stop atomic.Bool
		wait := parallel(callers, func(i int) error {
			for !stop.Load() {
				if err := op(ctx, c.clients[i%clients], c.keys); err != nil {
					return err
				}
				done.Add(1)
			}
			return nil
		})
		time.Sleep(warmUp)
		r := c.during(&done)
		stop.Store(true)
		return r, wait()
	}
}

// during waits for the duration of a measurement, and returns by how much done increased per
// second.
func (c *cluster) during(done *atomic.Int64) result {
	began, cpu, before := time.Now(), c.cpu(), done.Load()
	time.Sleep(*duration)
	n := float64(done.Load() - before)
	return result{value: n / time.Since(began).Seconds(), cpu: float64((c.cpu() - cpu).Microseconds()) / n}
}

func put(callers int) func(context.Context, *cluster) (result, error) {
	return load(callers, func(ctx context.Context, c *clientv3.Client, keys int) error {
		_, err := c.Put(ctx, key(rand.IntN(keys)), value())
		return err
	})
}

// get measures linearizable reads of n keys.
func get(callers, n int) func(context.Context, *cluster) (result, error) {
	return load(callers, func(ctx context.Context, c *clientv3.Client, keys int) error {
		from := rand.IntN(keys - n + 1)
		var opts []clientv3.OpOption
		if n > 1 {
			opts = append(opts, clientv3.WithRange(key(from+n)))
		}
		res, err := c.Get(ctx, key(from), opts...)
		if err == nil && len(res.Kvs) != n {
			err = fmt.Errorf("got %d keys instead of %d", len(res.Kvs), n)
		}
		return err
	})
}

// watch starts n watches, and waits until the servers have created them. It calls event for every
// event.
func (c *cluster) watch(ctx context.Context, n int, key func(i int) string, event func()) error {
	return parallel(n, func(i int) error {
		ch := c.clients[i%clients].Watch(ctx, key(i), clientv3.WithCreatedNotify())
		if r, ok := <-ch; !ok || r.Err() != nil {
			return fmt.Errorf("watch was not created: %v", r.Err())
		}
		go func() {
			for r := range ch {
				for range r.Events {
					event()
				}
			}
		}()
		return nil
	})()
}

// fanOut writes a key whenever all watchers have received the previous value.
func fanOut(ctx context.Context, c *cluster) (result, error) {
	const watchers = 1000
	var events atomic.Int64
	all := make(chan struct{}, 1)
	err := c.watch(ctx, watchers, func(int) string { return "fan-out" }, func() {
		if events.Add(1)%watchers == 0 {
			all <- struct{}{}
		}
	})
	if err != nil {
		return result{}, err
	}
	var stop atomic.Bool
	wait := parallel(1, func(int) error {
		for !stop.Load() {
			if _, err := c.clients[0].Put(ctx, "fan-out", value()); err != nil {
				return err
			}
			select {
			case <-all:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		return nil
	})
	time.Sleep(warmUp)
	r := c.during(&events)
	stop.Store(true)
	return r, wait()
}

// idleWatches watches 5,000 keys that never change.
func idleWatches(ctx context.Context, c *cluster) error {
	err := c.watch(ctx, 5000, func(i int) string { return fmt.Sprint("idle/", i) }, func() {})
	time.Sleep(warmUp)
	return err
}

// settle is how long the servers may take to write the loaded keys to disk before they count as idle.
const settle = 5 * time.Second

func memory(_ context.Context, c *cluster) (result, error) { return result{value: c.memory()}, nil }

// idleMemory returns how much memory idle watches use.
func idleMemory(ctx context.Context, c *cluster) (result, error) {
	time.Sleep(settle)
	before := c.memory()
	err := idleWatches(ctx, c)
	return result{value: c.memory() - before}, err
}

// idleCPU returns how many ms of CPU time the servers use per second while they have idle watches.
// It measures longer than the other rows, because the kernel counts in steps of 10 ms, and because
// servers work in bursts. For example, replkv writes its index 10 s after the loading has begun.
func idleCPU(ctx context.Context, c *cluster) (result, error) {
	const period = 30 * time.Second
	err := idleWatches(ctx, c)
	time.Sleep(settle)
	before := c.cpu()
	time.Sleep(period)
	return result{value: float64((c.cpu() - before).Milliseconds()) / period.Seconds()}, err
}
