package memory

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/internal/testkit/process"
	"github.com/replkv/replkv/kv"
)

// use holds an item for a while, so that all callers have one at the same time.
func use(item kv.Item) {
	time.Sleep(100 * time.Millisecond)
	runtime.KeepAlive(item)
}

// callLarge lets one goroutine for each store make one call after the other for a few seconds. All
// writes share one value, so that the callers need no memory.
func callLarge(ctx context.Context, stores []kv.KV, kind string) error {
	value := make([]byte, largeValue)
	rand.Read(value)
	call := func(s kv.KV, key string) (err error) {
		switch kind {
		case "Set":
			_, err = s.Set(ctx, key, value)
		case "Txn":
			_, err = s.Txn(ctx, kv.Txn{Then: []kv.Op{kv.SetOp(key, value)}})
		case "Get":
			var item kv.Item
			item, err = s.Get(ctx, key)
			use(item)
		case "Scan":
			for item, err := range s.Scan(ctx, kv.From(key), kv.Limit(20)) {
				if err != nil {
					return err
				}
				use(item)
			}
		case "Watch":
			for _, err := range s.Watch(ctx, kv.Key("large/000"), kv.AfterRevision(1)) {
				return err
			}
		}
		return err
	}
	errs := make([]error, len(stores))
	end := time.Now().Add(6 * time.Second)
	var callers sync.WaitGroup
	for caller, s := range stores {
		callers.Go(func() {
			for i := caller; errs[caller] == nil && (time.Now().Before(end) || len(stores) == 1 && i < largeKeys); i++ {
				errs[caller] = call(s, fmt.Sprintf("large/%03d", i%largeKeys))
			}
		})
	}
	callers.Wait()
	return errors.Join(errs...)
}

// largeMember is a member with a port for clients, and with more large values than its cache holds.
type largeMember struct {
	*container
	config client.Config
	all    []*container // the members of its cluster
}

// startLarge starts a cluster of n members, and returns a follower if there is one.
func startLarge(t *testing.T, n int, limit int64, env ...string) *largeMember {
	t.Helper()
	var addrs, peers []string
	for i := range n {
		addr, err := process.ReserveAddr()
		if err != nil {
			t.Fatal(err)
		}
		addrs = append(addrs, addr)
		peers = append(peers, fmt.Sprintf("%d=%s", i, addr))
	}
	m := &largeMember{config: client.Config{Endpoints: addrs, Secret: secret.Generate(), RequestTimeout: time.Minute}}
	env = append(env, "MEMBER_PEERS="+strings.Join(peers, ","), "REPLKV_SECRET="+m.config.Secret)
	for i := range n {
		m.all = append(m.all, start(t, limit, t.TempDir(), append(env, fmt.Sprint("MEMBER_ID=", i))...))
	}
	m.all[0].ask("large 1 Set")
	i := 0
	if n > 1 && m.all[0].ask("leads") == 1 {
		i = 1
	}
	m.container = m.all[i]
	m.config.Endpoints = addrs[i : i+1]
	return m
}

// serve lets n clients make calls, as n processes would.
func (m *largeMember) serve(n int, kind string) {
	m.t.Helper()
	var clients []kv.KV
	for range n {
		c, err := client.Dial(m.config)
		if err != nil {
			m.t.Fatal(err)
		}
		defer c.Close()
		clients = append(clients, c)
	}
	if err := callLarge(m.t.Context(), clients, kind); err != nil {
		m.t.Errorf("%.300v", err)
	}
}

// tightHeap leaves little garbage, so that the peak shows what is in use.
const tightHeap = "GOGC=10"

func TestWaitingWrites(t *testing.T) {
	m := startLarge(t, 1, 128*mib, tightHeap)
	for _, kind := range []string{"Set", "Txn"} {
		m.ask("large 60 %s", kind)
		fits(t, "60 callers of "+kind, m.container)
	}
}

// serveCrowds lets 250 clients make each kind of call. It calls after with the peaks of that kind.
func (m *largeMember) serveCrowds(after func(kind string)) {
	for _, kind := range []string{"Set", "Get", "Scan", "Watch"} {
		for _, member := range m.all {
			member.peak.Store(0)
		}
		m.serve(250, kind)
		after("250 clients with " + kind)
	}
}

// TestLargeValuesOfClients follows the advice of docs/sizing.md for the heap, and measures its figures.
func TestLargeValuesOfClients(t *testing.T) {
	const limit, heap = 256 * mib, 170 * mib
	for name, members := range map[string]int{"single": 1, "follower": 3} {
		t.Run(name, func(t *testing.T) {
			m := startLarge(t, members, limit, fmt.Sprint("GOMEMLIMIT=", heap))
			for _, member := range m.all {
				member.budget = limit - heap
			}
			m.serveCrowds(func(kind string) { fits(t, kind, m.all...) })
		})
	}
}

// TestLargeValuesWithoutHeapLimit measures a figure of docs/sizing.md. It runs only with REPLKV_MEMORY=table.
func TestLargeValuesWithoutHeapLimit(t *testing.T) {
	if os.Getenv("REPLKV_MEMORY") != "table" {
		t.Skip("REPLKV_MEMORY is not table")
	}
	m := startLarge(t, 1, 256*mib)
	m.serveCrowds(func(kind string) { t.Logf("after %s, the peak is %d MiB", kind, m.peak.Load()/mib) })
}

// TestLargeValuesTable measures the rule in docs/sizing.md for callers in the member's own process. It
// runs only with REPLKV_MEMORY=table.
func TestLargeValuesTable(t *testing.T) {
	if os.Getenv("REPLKV_MEMORY") != "table" {
		t.Skip("REPLKV_MEMORY is not table")
	}
	const few = 4
	for kind, many := range map[string]int{"Set": 60, "Txn": 60, "Get": 200, "Scan": 100} { // more writes would be refused
		t.Run(kind, func(t *testing.T) {
			m := startLarge(t, 1, 256*mib, tightHeap)
			var peaks []int64
			for _, n := range []int{few, many} {
				m.peak.Store(0)
				m.ask("large %d %s", n, kind)
				peaks = append(peaks, m.peak.Load())
			}
			each := float64(peaks[1]-peaks[0]) / float64(many-few) / largeValue
			t.Logf("%d MiB with %d callers, and %.1f MB for each further one", peaks[0]/mib, few, each)
		})
	}
}
