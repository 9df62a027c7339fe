package crowds

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// getters are the callers of a client of member 1, which is a follower.
type getters struct {
	*testing.T
	cluster  *replkvtest.Cluster
	client   *client.Client
	requests atomic.Int64 // of Gets
	open     atomic.Int64 // those that have not returned
	// hidesRevision makes the member look like one that does not report its revision.
	hidesRevision bool
	written       [getterCount]kv.Revision // by caller
}

const (
	getterCount = 64
	// getTime is how long the request of a Get takes, unless the member waits.
	getTime = 100 * time.Microsecond
)

func withGetters(t *testing.T, test func(*getters)) {
	synctest.Test(t, func(t *testing.T) {
		g := &getters{T: t, cluster: replkvtest.NewCluster(t, 3)}
		g.cluster.Lead(0)
		cfg := g.cluster.ClientConfig(1)
		cfg.DialOptions = append(cfg.DialOptions, grpc.WithChainUnaryInterceptor(g.intercept))
		var err error
		if g.client, err = client.Dial(cfg); err != nil {
			t.Fatal(err)
		}
		defer g.client.Close()
		for i := range getterCount {
			g.written[i] = g.set(g.client, i, "old")
		}
		g.cluster.Quiesce() // a follower may answer a write before it has applied the write
		test(g)
	})
}

func (g *getters) intercept(ctx context.Context, method string, req, res any, conn *grpc.ClientConn, next grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	if method == replkvv1.KV_Get_FullMethodName || method == replkvv1.KV_GetMany_FullMethodName {
		g.requests.Add(1)
		g.open.Add(1)
		defer g.open.Add(-1)
		time.Sleep(getTime)
	}
	err := next(ctx, method, req, res, conn, opts...)
	if res, ok := res.(*replkvv1.GetManyResponse); ok && g.hidesRevision {
		res.Revision = 0
	}
	return err
}

func (g *getters) set(s kv.KV, caller int, value string) kv.Revision {
	rev, err := s.Set(g.Context(), fmt.Sprint("k", caller), fmt.Append(nil, value, caller))
	if err != nil {
		g.Fatal(err)
	}
	return rev
}

// start lets each caller read its key n times, and expect the value. It returns a function that waits for them.
func (g *getters) start(n int, value string, options func(caller int) []kv.GetOption) (wait func()) {
	var callers sync.WaitGroup
	for i := range getterCount {
		callers.Go(func() {
			for range n {
				item, err := g.client.Get(g.Context(), fmt.Sprint("k", i), options(i)...)
				if err != nil || string(item.Value) != fmt.Sprint(value, i) {
					g.Errorf("caller %d has got %.20q and %v, want %.20s", i, item.Value, err, value)
				}
			}
		})
	}
	return callers.Wait
}

// kinds returns the options with which a caller needs no quorum.
func (g *getters) kinds() map[string]func(caller int) []kv.GetOption {
	return map[string]func(int) []kv.GetOption{
		"Local":             func(int) []kv.GetOption { return []kv.GetOption{kv.Local()} },
		"AtLeast":           func(i int) []kv.GetOption { return []kv.GetOption{kv.AtLeast(g.written[i])} },
		"Local and AtLeast": func(i int) []kv.GetOption { return []kv.GetOption{kv.Local(), kv.AtLeast(g.written[i])} },
		"MaxStaleness":      func(int) []kv.GetOption { return []kv.GetOption{kv.MaxStaleness(time.Hour)} },
	}
}

// Each caller with AtLeast has a revision of its own.
func TestGetsWithOptionsShareRequests(t *testing.T) {
	withGetters(t, func(g *getters) {
		const calls = 20
		for name, options := range g.kinds() {
			g.requests.Store(0)
			g.start(calls, "old", options)()
			if n := g.requests.Load(); n > getterCount*calls/10 {
				g.Errorf("%s: %d requests for %d Gets", name, n, getterCount*calls)
			}
		}
	})
}

func TestLocalGetsPassThoseThatWait(t *testing.T) {
	withGetters(t, func(g *getters) {
		g.start(1, "old", g.kinds()["MaxStaleness"])() // the member learns how fresh it is
		g.cluster.Partition([]int{0, 2}, []int{1})
		time.Sleep(time.Second)
		for i := range getterCount {
			g.set(g.cluster.DB(0), i, "new")
		}
		future := func(i int) kv.GetOption { return kv.AtLeast(g.written[i] + getterCount) }
		waiting := []func(){
			g.start(1, "new", func(int) []kv.GetOption { return nil }),
			g.start(1, "new", func(int) []kv.GetOption { return []kv.GetOption{kv.MaxStaleness(time.Millisecond)} }),
			g.start(1, "new", func(i int) []kv.GetOption { return []kv.GetOption{future(i)} }),
			g.start(1, "new", func(i int) []kv.GetOption { return []kv.GetOption{future(i), kv.Local()} }),
		}
		for name, options := range g.kinds() {
			began := time.Now()
			g.start(1, "old", options)()
			if took := time.Since(began); took > 10*getTime {
				g.Errorf("%s: the Gets have taken %v", name, took)
			}
		}
		g.cluster.Heal()
		for _, wait := range waiting {
			wait()
		}
	})
}

// A queue's workers read the values of their jobs in this way.
func TestGetsThatWaitShareRequests(t *testing.T) {
	withGetters(t, func(g *getters) {
		g.start(1, "old", g.kinds()["AtLeast"])() // calls share requests once one has succeeded
		g.requests.Store(0)
		next := g.written[getterCount-1] + 1
		wait := g.start(1, "new", func(int) []kv.GetOption { return []kv.GetOption{kv.AtLeast(next)} })
		time.Sleep(100 * time.Millisecond)
		var txn kv.Txn
		for i := range getterCount {
			txn.Then = append(txn.Then, kv.SetOp(fmt.Sprint("k", i), fmt.Append(nil, "new", i)))
		}
		if _, err := g.cluster.DB(0).Txn(g.Context(), txn); err != nil {
			g.Fatal(err)
		}
		wait()
		if n := g.requests.Load(); n > 7 { // a lone first caller, and three requests that are each sent again
			g.Errorf("%d requests for %d Gets", n, getterCount)
		}
	})
}

// Further callers need a revision that never comes, and give up long before their deadline.
func TestGetsDoNotWaitForLaterRevisions(t *testing.T) {
	withGetters(t, func(g *getters) {
		ctx, cancel := context.WithTimeout(g.Context(), time.Hour)
		defer cancel()
		var hopeless sync.WaitGroup
		for range getterCount {
			hopeless.Go(func() {
				if _, err := g.client.Get(ctx, "k0", kv.AtLeast(1000)); !errors.Is(err, context.Canceled) {
					g.Errorf("a Get of a revision that never comes has returned %v", err)
				}
			})
		}
		wait := g.start(1, "new", func(i int) []kv.GetOption { return []kv.GetOption{kv.AtLeast(g.written[i] + getterCount)} })
		time.Sleep(100 * time.Millisecond)
		for i := range getterCount {
			g.set(g.cluster.DB(0), i, "new")
		}
		wait()
		for range getterCount { // these share a request that waits
			hopeless.Go(func() { g.client.Get(ctx, "k0", kv.AtLeast(1000)) })
		}
		time.Sleep(100 * time.Millisecond)
		cancel()
		hopeless.Wait()
		synctest.Wait()
		if n := g.open.Load(); n > 0 {
			g.Errorf("%d requests have outlasted their callers", n)
		}
	})
}

// No result may count as new enough unless the member has confirmed its revision.
func TestAtLeastWithoutReportedRevision(t *testing.T) {
	withGetters(t, func(g *getters) {
		g.hidesRevision = true
		wait := g.start(1, "new", func(i int) []kv.GetOption { return []kv.GetOption{kv.AtLeast(g.written[i] + getterCount)} })
		time.Sleep(time.Second)
		for i := range getterCount {
			g.set(g.cluster.DB(0), i, "new")
		}
		wait()
	})
}

func TestErrorsOfSharedGetsStayWithTheirCallers(t *testing.T) {
	withGetters(t, func(g *getters) {
		wait := g.start(5, "old", g.kinds()["AtLeast"])
		var callers sync.WaitGroup
		fails := func(want error, key string, rev kv.Revision) {
			callers.Go(func() {
				ctx, cancel := context.WithTimeout(g.Context(), time.Second)
				defer cancel()
				if _, err := g.client.Get(ctx, key, kv.AtLeast(rev)); !errors.Is(err, want) {
					g.Errorf("%q at revision %d: got %v, want %v", key, rev, err, want)
				}
			})
		}
		fails(kv.ErrNotFound, "absent", 1)
		fails(kv.ErrInvalidArgument, "", 1)
		fails(kv.ErrInvalidArgument, "k0", -1)
		fails(context.DeadlineExceeded, "absent", 1000)
		callers.Wait()
		wait()
	})
}

// A client has lanes for only a few durations.
func TestGetsWithManyStalenesses(t *testing.T) {
	withGetters(t, func(g *getters) {
		g.start(2, "old", func(i int) []kv.GetOption {
			return []kv.GetOption{kv.MaxStaleness(time.Duration(1+i/2) * time.Second)}
		})()
	})
}

// A response has space for only a few of these values.
func TestLargeValuesAreReadInParallel(t *testing.T) {
	withGetters(t, func(g *getters) {
		large := strings.Repeat("x", 200_000)
		for i := range getterCount {
			g.written[i] = g.set(g.client, i, large)
		}
		g.cluster.Quiesce()
		for kind, options := range g.kinds() {
			began := time.Now()
			g.start(1, large, options)()
			if took := time.Since(began); took > 4*getTime {
				g.Errorf("%s: the Gets took %d round trips", kind, took/getTime)
			}
		}
	})
}
