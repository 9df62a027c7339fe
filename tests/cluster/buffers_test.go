package cluster_test

import (
	"bytes"
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
)

// A valueWrite stores value under key.
type valueWrite func(ctx context.Context, s kv.KV, key string, value []byte) error

var valueWrites = map[string]valueWrite{
	"Set": func(ctx context.Context, s kv.KV, key string, value []byte) error {
		_, err := s.Set(ctx, key, value)
		return err
	},
	"Txn": func(ctx context.Context, s kv.KV, key string, value []byte) error {
		inner := kv.Txn{Then: []kv.Op{kv.SetOp(key, value)}}
		_, err := s.Txn(ctx, kv.Txn{
			If:   []kv.Compare{kv.ValueIs("absent", value[:8])},
			Else: []kv.Op{kv.TxnOp(inner)},
		})
		return err
	},
}

// forEachWay runs test for each valueWrite, on the leader and on a follower, embedded and through a
// client.
func forEachWay(t *testing.T, test func(*testing.T, *Cluster, kv.KV, valueWrite)) {
	for name, write := range valueWrites {
		for way, where := range []string{"leader", "follower", "client of the leader", "client of a follower"} {
			t.Run(name+"/"+where, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := NewCluster(t, 3)
					member := (c.Leader() + way%2) % 3
					var s kv.KV = c.DB(member)
					if way >= 2 {
						remote, err := client.Dial(through(fronts(t, c)[member]))
						if err != nil {
							t.Fatal(err)
						}
						defer remote.Close()
						s = remote
					}
					if _, err := s.Set(t.Context(), "session", nil); err != nil {
						t.Fatal(err)
					}
					test(t, c, s, write)
				})
			})
		}
	}
}

func (c *Cluster) delayAll(d time.Duration) {
	for i := range 3 {
		c.Delay(i, (i+1)%3, d)
		c.Delay((i+1)%3, i, d)
	}
}

// The race detector finds a late read even if it comes before the caller's next write.
func TestCallerMayReuseItsBuffer(t *testing.T) {
	sweep.Heavy(t)
	forEachWay(t, func(t *testing.T, c *Cluster, s kv.KV, write valueWrite) {
		c.delayAll(time.Millisecond)
		wanted := bytes.Repeat([]byte("w"), 4<<10)
		var done, unknown atomic.Int64
		var callers sync.WaitGroup
		for caller := range 16 {
			callers.Go(func() {
				value := make([]byte, len(wanted))
				for i := range 10 {
					copy(value, wanted)
					ctx, cancel := context.WithTimeout(t.Context(), time.Duration(1+caller*caller)*100*time.Microsecond)
					err := write(ctx, s, fmt.Sprint("k/", caller, "/", i), value)
					clear(value)
					cancel()
					if err == nil {
						done.Add(1)
					} else if kv.OutcomeOf(err) == kv.OutcomeUnknown {
						unknown.Add(1)
					}
					time.Sleep(time.Millisecond)
				}
			})
		}
		callers.Wait()
		time.Sleep(time.Second)
		var stored int64
		for item, err := range s.Scan(t.Context(), kv.Prefix("k/")) {
			if err != nil || !bytes.Equal(item.Value, wanted) {
				t.Fatalf("%s has a value that its caller has written after the call: %v", item.Key, err)
			}
			stored++
		}
		if done.Load() == 0 || stored <= done.Load() || stored > done.Load()+unknown.Load() {
			t.Errorf("%d keys are stored, after %d successes and %d unknown outcomes", stored, done.Load(), unknown.Load())
		}
	})
}

func TestWaitingWriteHoldsNoCopy(t *testing.T) {
	sweep.Alone(t, "it measures the heap")
	live := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // empties the pools
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	forEachWay(t, func(t *testing.T, c *Cluster, s kv.KV, write valueWrite) {
		const callers, size = 50, 1_000_000
		c.delayAll(20 * time.Millisecond)
		value := make([]byte, size)
		ctx, cancel := context.WithCancel(t.Context())
		var waiting sync.WaitGroup
		defer waiting.Wait()
		defer cancel()
		before := live()
		for range callers {
			waiting.Go(func() { _ = write(ctx, s, "k", value) }) // most are canceled
		}
		synctest.Wait()
		grown := live() - before
		t.Logf("%d waiting writes take %d MB", callers, grown/size)
		if grown > callers*size/2 {
			t.Error("each has its own copy")
		}
	})
}
