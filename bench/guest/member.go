package guest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"github.com/replkv/replkv/bench/load"
	"github.com/replkv/replkv/bench/shape"
	"github.com/replkv/replkv/bench/system"
)

// Place says which member of a cluster a process runs.
type Place struct {
	Index               int
	Addrs               []string // at which the members reach each other; member i is named "m" and i
	Listen, Dir, Secret string
}

// A Member is ready for calls.
type Member struct {
	KV    system.KV // if it is a shape.Store, Updates and locks are measured too
	Leads func() bool
	Stop  func() // hands over the leadership first
}

// order is what the driver asks of a member: calls of Op, or none.
type order struct {
	Op      string
	Callers int     // they call without a pause
	Rate    float64 // otherwise, this many calls a second arrive independently
	For     time.Duration
	Timeout time.Duration // of each call; the default is 10 s
	Hogs    int           // goroutines that keep a processor from now on
	Stop    bool
}

type answer struct {
	Leads  bool
	CPU    time.Duration // since the start
	Rate   float64       // with Callers
	Millis []float64     // of each successful call, with Rate
	Ended  []time.Time
	Failed int64
}

// Requested reports whether the command line is "guest".
func Requested() bool { return len(os.Args) == 2 && os.Args[1] == "guest" }

// Serve is the main function of a member's process. It reads a Place and then orders, and answers
// each order.
func Serve(open func(Place) (Member, error)) {
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	var place Place
	if err := in.Decode(&place); err != nil {
		log.Fatal(err)
	}
	m, err := open(place)
	if err != nil {
		log.Fatal(err)
	}
	var hogs atomic.Int64
	for o := (order{}); in.Decode(&o) == nil; {
		for i := hogs.Swap(int64(o.Hogs)); i < int64(o.Hogs); i++ {
			go func() {
				for i < hogs.Load() {
					keepProcessor()
				}
			}()
		}
		a := m.call(o)
		if a.Leads, a.CPU = m.Leads(), load.Spent().CPU; o.Stop {
			m.Stop()
		}
		out.Encode(a) // the driver notices a missing answer
	}
}

// keepProcessor sleeps without telling Go's scheduler. So three busy members fit on a machine with
// two cores.
//
//go:noinline
func keepProcessor() {
	spec := syscall.NsecToTimespec(int64(2 * time.Millisecond))
	syscall.RawSyscall(syscall.SYS_NANOSLEEP, uintptr(unsafe.Pointer(&spec)), 0, 0)
}

// keys is how many keys the calls choose from.
const keys = 1000

var data = load.NewData(0, 256)

// operation returns a call on a key, or nil if the system has no such operation.
func (m Member) operation(name string) func(ctx context.Context, key string, rng *rand.Rand) error {
	store, full := m.KV.(shape.Store)
	switch {
	case name == "Set" || name == "fill":
		return func(ctx context.Context, key string, rng *rand.Rand) error {
			return m.KV.Set(ctx, key, data.Value(rng))
		}
	case name == "Get":
		return func(ctx context.Context, key string, _ *rand.Rand) error {
			_, err := m.KV.Get(ctx, key)
			return err
		}
	case name == "Update" && full:
		return func(ctx context.Context, key string, rng *rand.Rand) error {
			return store.Update(ctx, key, func([]byte) []byte { return data.Value(rng) })
		}
	case name == "Mutex" && full:
		cycle, _, err := store.Mutex(context.Background(), "lock") // its session ends with the process
		var one sync.Mutex
		return func(ctx context.Context, _ string, _ *rand.Rand) error {
			if err != nil {
				return err
			} else if !one.TryLock() {
				return errSkipped
			}
			defer one.Unlock()
			return cycle(ctx)
		}
	}
	return nil
}

var errSkipped = errors.New("the lock is not free")

func (m Member) call(o order) (a answer) {
	op, key := m.operation(o.Op), func(i int) string { return fmt.Sprint("k", i) }
	switch {
	case op == nil:
		return a
	case o.Op == "fill":
		if load.Each(context.Background(), 100, keys, func(ctx context.Context, i int, rng *rand.Rand) error { return op(ctx, key(i), rng) }) != nil {
			a.Failed++
		}
		return a
	case o.Callers > 0:
		r := load.Run(load.Spec{Callers: o.Callers, Duration: o.For, Op: func(ctx context.Context, c *load.Caller) error { return op(ctx, key(c.Rand.IntN(keys)), c.Rand) }})
		return answer{Rate: r.OpsPerSecond, Failed: int64(r.Errors)}
	}
	var mu sync.Mutex
	var calls sync.WaitGroup
	for next, end := time.Now(), time.Now().Add(o.For); next.Before(end); next = next.Add(time.Duration(2 * rand.Float64() / o.Rate * 1e9)) {
		time.Sleep(time.Until(next))
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), cmp.Or(o.Timeout, 10*time.Second))
			defer cancel()
			began := time.Now()
			err := op(ctx, key(rand.IntN(keys)), rand.New(rand.NewPCG(rand.Uint64(), 0)))
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				a.Millis, a.Ended = append(a.Millis, time.Since(began).Seconds()*1000), append(a.Ended, time.Now())
			} else if err != errSkipped {
				a.Failed++
			}
		})
	}
	calls.Wait()
	return a
}
