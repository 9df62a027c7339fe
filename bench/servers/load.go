package servers

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/replkv/replkv/bench/load"
)

// turn is how long one system is under load before the other takes over.
const turn = 500 * time.Millisecond

func key(i int) string { return fmt.Sprintf("key/%08d", i) }

var data = load.NewData(0, 256)

func value(rng *rand.Rand) string { return string(data.Value(rng)) }

// fill writes all keys in batches.
func (c *cluster) fill(ctx context.Context, keys int) error {
	c.keys = keys
	const batch = 100
	return load.Each(ctx, 4*clients, (keys+batch-1)/batch, func(ctx context.Context, i int, rng *rand.Rand) error {
		var puts []clientv3.Op
		for k := i * batch; k < min((i+1)*batch, keys); k++ {
			puts = append(puts, clientv3.OpPut(key(k), value(rng)))
		}
		_, err := c.clients[i%clients].Txn(ctx).Then(puts...).Commit()
		return err
	})
}

type operation = func(context.Context, *load.Caller) error

// A workload prepares a cluster, and returns the operation that its callers repeat.
type workload func(context.Context, *cluster) (operation, error)

// inTurns measures how many units per second the callers complete. Each operation has the given
// number of units. The clusters take short turns, because the speed of a shared machine can change
// by a factor of two within a minute.
func inTurns(callers, units int, w workload) measurement {
	return func(ctx context.Context, clusters pair[*cluster]) (results pair[result], err error) {
		var ops pair[operation]
		for i, c := range clusters {
			if ops[i], err = w(ctx, c); err == nil {
				_, err = repeat(ctx, callers, ops[i]) // warms up
			}
			if err != nil {
				return results, fmt.Errorf("%s: %w", systems[i], err)
			}
		}
		for i, c := range clusters {
			results[i].cpu = -c.cpu() // includes the work that a system leaves for the other's turn
		}
		for n := range max(1, int(*duration/turn)) {
			for _, i := range order(n) {
				began := time.Now()
				done, err := repeat(ctx, callers, ops[i])
				if err != nil {
					return results, fmt.Errorf("%s: %w", systems[i], err)
				}
				results[i].values = append(results[i].values, float64(done*units)/time.Since(began).Seconds())
				results[i].units += done * units
			}
		}
		for i, c := range clusters {
			results[i].cpu += c.cpu()
		}
		return results, nil
	}
}

// repeat lets the callers run op for one turn, and returns how often they did.
func repeat(ctx context.Context, callers int, op operation) (int, error) {
	stop := load.Start(ctx, callers, op)
	time.Sleep(turn)
	done, err := stop()
	return int(done), err
}

// together reads a value from both clusters at the same time.
func together(read func(context.Context, *cluster) (float64, error)) measurement {
	return func(ctx context.Context, clusters pair[*cluster]) (results pair[result], err error) {
		err = load.Each(ctx, len(clusters), len(clusters), func(_ context.Context, i int, _ *rand.Rand) error {
			value, err := read(ctx, clusters[i])
			if err != nil {
				return fmt.Errorf("%s: %w", systems[i], err)
			}
			results[i].values = []float64{value}
			return nil
		})
		return results, err
	}
}

func put(_ context.Context, c *cluster) (operation, error) {
	return func(ctx context.Context, me *load.Caller) error {
		_, err := c.clients[me.Index%clients].Put(ctx, key(me.Rand.IntN(c.keys)), value(me.Rand))
		return err
	}, nil
}

// get makes linearizable reads of n keys.
func get(n int) workload {
	return func(_ context.Context, c *cluster) (operation, error) {
		if n > c.keys {
			return nil, fmt.Errorf("cannot read %d of %d keys", n, c.keys)
		}
		return func(ctx context.Context, me *load.Caller) error {
			from := me.Rand.IntN(c.keys - n + 1)
			var opts []clientv3.OpOption
			if n > 1 {
				opts = append(opts, clientv3.WithRange(key(from+n)))
			}
			res, err := c.clients[me.Index%clients].Get(ctx, key(from), opts...)
			if err == nil && len(res.Kvs) != n {
				err = fmt.Errorf("got %d keys instead of %d", len(res.Kvs), n)
			}
			return err
		}, nil
	}
}

// watch starts n watches, and waits until the servers have created them. It calls event for every
// event.
func (c *cluster) watch(ctx context.Context, n int, key func(i int) string, event func()) error {
	return load.Each(ctx, n, n, func(_ context.Context, i int, _ *rand.Rand) error { // the watches outlive Each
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
	})
}

const watchers = 1000

// fanOut writes a key, and waits until all watchers have received the value.
func fanOut(ctx context.Context, c *cluster) (operation, error) {
	var events atomic.Int64
	all := make(chan struct{}, 1)
	err := c.watch(ctx, watchers, func(int) string { return "fan-out" }, func() {
		if events.Add(1)%watchers == 0 {
			all <- struct{}{}
		}
	})
	return func(ctx context.Context, me *load.Caller) error {
		if _, err := c.clients[0].Put(ctx, "fan-out", value(me.Rand)); err != nil {
			return err
		}
		select {
		case <-all:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}, err
}

// settle is how long the servers may take to finish earlier work before they count as idle.
const settle = 5 * time.Second

// idleWatches watches 5,000 keys that never change.
func idleWatches(ctx context.Context, c *cluster) error {
	err := c.watch(ctx, 5000, func(i int) string { return fmt.Sprint("idle/", i) }, func() {})
	time.Sleep(settle)
	return err
}

func memory(_ context.Context, c *cluster) (float64, error) {
	time.Sleep(settle)
	return c.memory(), nil
}

// idleMemory returns how much memory idle watches use.
func idleMemory(ctx context.Context, c *cluster) (float64, error) {
	time.Sleep(settle)
	before := c.memory()
	err := idleWatches(ctx, c)
	return c.memory() - before, err
}

// idleCPU returns how many ms of CPU time the servers use per second while they have idle watches.
// It measures longer than the other rows, because the kernel counts in steps of 10 ms, and because
// servers work in bursts. For example, replkv writes its index 10 s after the loading has begun.
func idleCPU(ctx context.Context, c *cluster) (float64, error) {
	const period = 30 * time.Second
	err := idleWatches(ctx, c)
	before := c.cpu()
	time.Sleep(period)
	return float64((c.cpu() - before).Milliseconds()) / period.Seconds(), err
}
