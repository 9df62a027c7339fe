package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/bench/embedded"
	"github.com/replkv/replkv/blob"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/kv"
)

const (
	callEvery   = 2 * time.Millisecond // for Gets, and again for Sets
	controlTime = 4 * time.Second
	smallKeys   = 1000
	smallBytes  = 100
)

// setup is a store, and the way to reach it.
type setup struct {
	name    string
	members int
	remote  bool
}

var setups = []setup{{"single", 1, false}, {"single-client", 1, true}, {"three", 3, false}, {"three-client", 3, true}}

// run calls use with a new store, and removes that afterwards.
func (s setup) run(ctx context.Context, dir string, use func(kv.KV) error) error {
	if s.members > 1 {
		return embedded.Run(ctx, replkv.Config{Dir: dir}, func(_ context.Context, c *embedded.Cluster) error {
			if s.remote {
				return use(c.Client)
			}
			return use(c.Leader)
		})
	}
	dir, err := os.MkdirTemp(dir, "replkv-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	db, err := replkv.Open(replkv.Config{Dir: dir})
	if err != nil {
		return err
	}
	defer db.Close()
	if !s.remote {
		return use(db)
	}
	srv := grpc.NewServer(replkv.ServerOptions()...)
	defer srv.Stop()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err := errors.Join(err, db.RegisterClient(srv, replkv.AllowAll())); err != nil {
		return err
	}
	go srv.Serve(l)
	c, err := client.Dial(client.Config{Endpoints: []string{l.Addr().String()}, Insecure: true})
	if err != nil {
		return err
	}
	defer c.Close()
	return use(c)
}

// beside prints the latencies of small calls, without and beside the work on large blobs.
func beside(ctx context.Context, s settings) error {
	for range s.rounds {
		for _, setup := range setups {
			if !s.selects(setup.name) {
				continue
			}
			err := setup.run(ctx, s.dir, func(store kv.KV) error {
				return runPhases(ctx, setup.name, blob.Bucket{Store: store, Prefix: "blobs/"}, s.sizes[len(s.sizes)-1])
			})
			if err != nil {
				return fmt.Errorf("%s: %w", setup.name, err)
			}
		}
	}
	return nil
}

func runPhases(ctx context.Context, setupName string, b blob.Bucket, size int64) error {
	data := noise()
	for i := range smallKeys {
		if _, err := b.Store.Set(ctx, smallKey(i), data[:smallBytes]); err != nil {
			return err
		}
	}
	for _, phase := range []struct {
		name string
		work func() error
	}{
		{"control", func() error { time.Sleep(controlTime); return nil }},
		{"Put", func() error { _, err := b.Put(ctx, "large", repeat(data, size)); return err }},
		{"Delete", func() error { return b.Delete(ctx, "large") }},
	} {
		began := time.Now()
		gets, sets, err := callDuring(ctx, b.Store, phase.work)
		if err != nil {
			return fmt.Errorf("%s: %w", phase.name, err)
		}
		fmt.Printf("%-13s %-7s %7.3f s   Get %v   Set %v\n", setupName, phase.name, time.Since(began).Seconds(), gets, sets)
	}
	return nil
}

func smallKey(i int) string { return fmt.Sprint("small/", i%smallKeys) }

// callDuring makes Gets and Sets until work returns. Each call starts at its time, whether or not
// earlier ones have returned, so a stall counts for every call that it delays.
func callDuring(ctx context.Context, store kv.KV, work func() error) (gets, sets *latencies, err error) {
	gets, sets = new(latencies), new(latencies)
	value := make([]byte, smallBytes)
	done := make(chan error, 1)
	go func() { done <- work() }()
	var calls sync.WaitGroup
	for i, due := 0, time.Now(); len(done) == 0; i++ {
		getKey, setKey := smallKey(7*i), smallKey(i)
		calls.Go(func() { gets.time(func() error { _, err := store.Get(ctx, getKey); return err }) })
		calls.Go(func() { sets.time(func() error { _, err := store.Set(ctx, setKey, value); return err }) })
		due = due.Add(callEvery)
		time.Sleep(time.Until(due))
	}
	calls.Wait()
	return gets, sets, errors.Join(<-done, gets.err, sets.err)
}

// latencies collects the times of one kind of call.
type latencies struct {
	mu    sync.Mutex // guards the fields below
	times []time.Duration
	err   error // the latest
}

func (l *latencies) time(call func() error) {
	began := time.Now()
	err := call()
	took := time.Since(began)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.times = append(l.times, took)
	if err != nil {
		l.err = err
	}
}

func (l *latencies) String() string {
	if len(l.times) == 0 {
		return "no calls"
	}
	slices.Sort(l.times)
	millis := func(percentile int) float64 { return l.times[(len(l.times)-1)*percentile/100].Seconds() * 1000 }
	return fmt.Sprintf("p50 %6.3f p99 %7.3f max %7.2f ms", millis(50), millis(99), millis(100))
}
