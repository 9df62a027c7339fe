package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/replkv/replkv"
	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/rpc/wire"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/replkvtest"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/transport/memnet"
)

// front serves the clients of one member, on a network in memory.
type front struct {
	net  *memnet.Network
	srv  *grpc.Server
	done chan struct{}
	addr string
}

// start serves db. If the front already has an address, start reuses it.
func (f *front) start(t *testing.T, db *replkv.DB) {
	t.Helper()
	if f.net == nil {
		f.net, f.addr = memnet.New(), "front:1"
	}
	l, err := f.net.Listen(f.addr)
	if err != nil {
		t.Fatal(err)
	}
	srv, done := grpc.NewServer(), make(chan struct{})
	if err := db.RegisterClient(srv, replkv.AllowAll()); err != nil {
		t.Fatal(err)
	}
	go func() { defer close(done); srv.Serve(l) }()
	f.srv, f.done = srv, done
}

func (f *front) stop() { f.srv.Stop(); <-f.done }

// fronts starts a front for each member.
func fronts(t *testing.T, c *Cluster) (out []*front) {
	t.Helper()
	network := memnet.New()
	for i := range c.Len() {
		f := &front{net: network, addr: fmt.Sprintf("front%d:1", i)}
		f.start(t, c.DB(i))
		t.Cleanup(func() { f.stop() })
		out = append(out, f)
	}
	return out
}

// through returns the configuration of a client for fronts on the same network.
func through(fronts ...*front) client.Config {
	cfg := client.Config{Insecure: true, DialOptions: []grpc.DialOption{grpc.WithContextDialer(fronts[0].net.Dialer("client"))}}
	for _, f := range fronts {
		cfg.Endpoints = append(cfg.Endpoints, "passthrough:///"+f.addr)
	}
	return cfg
}

// TestRemoteWritesExactlyOnce stops leaders while a client is waiting for their responses, and
// checks that every successful write was applied exactly once.
func TestRemoteWritesExactlyOnce(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3)
		for i := range 3 { // so that writes take time, and some are in progress at any moment
			c.Delay(i, (i+1)%3, time.Millisecond)
			c.Delay((i+1)%3, i, time.Millisecond)
		}
		servers := fronts(t, c)
		cfg := through(servers...)
		cfg.RequestTimeout = time.Minute
		cl, err := client.Dial(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()

		const keys, callers = 5, 20
		var done, unknown [keys]atomic.Int64
		var total atomic.Int64
		stop := make(chan struct{})
		var wg sync.WaitGroup
		for w := range callers {
			wg.Go(func() {
				for i := w; ; i++ {
					select {
					case <-stop:
						return
					default:
					}
					switch _, err := cl.Set(t.Context(), fmt.Sprint("k", i%keys), nil); {
					case err == nil:
						done[i%keys].Add(1)
					case errors.Is(err, replkv.ErrOutcomeUnknown):
						unknown[i%keys].Add(1)
					default:
						t.Errorf("a write: %v", err)
					}
					total.Add(1)
				}
			})
		}
		more := func() {
			t.Helper()
			from := total.Load()
			for end := time.Now().Add(30 * time.Second); total.Load() < from+500; time.Sleep(time.Millisecond) {
				if time.Now().After(end) {
					t.Fatal("the writes make no progress")
				}
			}
		}
		for round := range 4 {
			more()
			i := c.Leader()
			switch round % 2 {
			case 0: // like a machine that crashes
				servers[i].stop()
				c.Crash(i)
			case 1: // like a process that shuts down; its server responds until the end
				c.Stop(i)
				servers[i].stop()
			}
			more()
			c.Restart(i)
			servers[i].start(t, c.DB(i))
			c.WaitReady()
		}
		more()
		close(stop)
		wg.Wait()
		for k := range keys {
			item, err := cl.Get(t.Context(), fmt.Sprint("k", k))
			if err != nil {
				t.Fatal(err)
			}
			least, most := done[k].Load(), done[k].Load()+unknown[k].Load()
			t.Logf("%s: version %d, %d writes succeeded, %d are unknown", item.Key, item.Version, least, most-least)
			if item.Version < least || item.Version > most {
				t.Errorf("%s: version %d, %d writes succeeded, %d are unknown", item.Key, item.Version, least, most-least)
			}
			if most > least {
				t.Errorf("%s: the outcome of %d writes stayed unknown", item.Key, most-least)
			}
		}
	})
}

func kvClient(t *testing.T, f *front) replkvv1.KVClient {
	t.Helper()
	cfg := through(f)
	conn, err := grpc.NewClient(cfg.Endpoints[0], append(cfg.DialOptions, grpc.WithTransportCredentials(insecure.NewCredentials()))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return replkvv1.NewKVClient(conn)
}

func setOf(key string, n int) *replkvv1.WriteOperation {
	return &replkvv1.WriteOperation{Operation: &replkvv1.WriteOperation_Set{Set: &replkvv1.SetRequest{Key: []byte(key), Value: make([]byte, n)}}}
}

// TestSameBatchToAllMembers sends copies of a batch to all members at the same time. It checks that
// the batch is applied only once and that all copies receive the same results, including refusals.
func TestSameBatchToAllMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3, WithConfig(func(i int, cfg *replkv.Config) {
			cfg.MaxValueBytes = 1024 << i // the members have different limits, so they refuse different values
		}))
		servers := fronts(t, c)
		var kvs []replkvv1.KVClient
		for _, a := range servers {
			kvs = append(kvs, kvClient(t, a))
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		s, err := kvs[0].OpenSession(ctx, &replkvv1.OpenSessionRequest{})
		if err != nil {
			t.Fatal(err)
		}
		for seq := range uint64(5) {
			req := &replkvv1.WriteRequest{Session: s.GetSession(), Seq: seq + 1, LowWater: seq, Operations: []*replkvv1.WriteOperation{
				setOf("k", 1), setOf("", 1), setOf("k", 1), setOf("large", 2000),
				{Operation: &replkvv1.WriteOperation_Set{Set: &replkvv1.SetRequest{Key: []byte("k"), Condition: &replkvv1.Condition{IfRevision: 1}}}},
			}}
			// Whether the large value is refused depends on which member receives the batch first.
			first, err := kvs[seq%3].Write(ctx, req)
			if err != nil || len(first.GetResults()) != 5 {
				t.Fatalf("got %v, %v", first, err)
			}
			if r := first.GetResults(); len(r[0].GetError()) > 0 || len(r[1].GetError()) == 0 || len(r[2].GetError()) > 0 ||
				(len(r[3].GetError()) > 0) != (seq%3 == 0) || len(r[4].GetError()) == 0 {
				t.Errorf("got %v", r)
			}
			var wg sync.WaitGroup
			for i := range 9 {
				wg.Go(func() {
					again, err := kvs[i%3].Write(ctx, req)
					if err != nil || len(again.GetResults()) != 5 {
						t.Errorf("member %d: %v, %v", i%3, again, err)
						return
					}
					for j, r := range again.GetResults() {
						f := first.GetResults()[j]
						if r.GetRevision() != f.GetRevision() || (len(r.GetError()) > 0) != (len(f.GetError()) > 0) || j != 3 && !proto.Equal(r, f) {
							t.Errorf("member %d, operation %d: %v, first %v", i%3, j, r, f)
						}
					}
				})
			}
			wg.Wait()
		}
		res, err := kvs[1].Get(ctx, &replkvv1.GetRequest{Key: []byte("k")})
		if err != nil || res.GetItem().GetVersion() != 10 {
			t.Errorf("%v, %v", res, err)
		}

		wantErr := func(name string, req *replkvv1.WriteRequest, sentinel error, outcome replkv.Outcome) {
			t.Helper()
			for i, k := range kvs {
				_, err := k.Write(ctx, req)
				err = wire.FromStatus(err)
				if !errors.Is(err, sentinel) || replkv.OutcomeOf(err) != outcome {
					t.Errorf("%s at member %d: %v (%v)", name, i, err, replkv.OutcomeOf(err))
				}
			}
		}
		one := []*replkvv1.WriteOperation{setOf("k", 1)}
		id := s.GetSession()
		wantErr("an answered batch", &replkvv1.WriteRequest{Session: id, Seq: 4, LowWater: 3, Operations: one}, replkv.ErrOutcomeUnknown, replkv.OutcomeUnknown)
		wantErr("another batch with the same number", &replkvv1.WriteRequest{Session: id, Seq: 5, LowWater: 4, Operations: one}, replkv.ErrInvalidArgument, replkv.OutcomeNotDone)
		wantErr("a batch too far ahead", &replkvv1.WriteRequest{Session: id, Seq: 70, LowWater: 4, Operations: one}, replkv.ErrInvalidArgument, replkv.OutcomeNotDone)
		wantErr("no such session", &replkvv1.WriteRequest{Session: []byte("0123456789abcdef"), Seq: 1, Operations: one}, replkv.ErrSessionNotFound, replkv.OutcomeNotDone)
		if res, err := kvs[1].Get(ctx, &replkvv1.GetRequest{Key: []byte("k")}); err != nil || res.GetItem().GetVersion() != 10 {
			t.Errorf("%v, %v", res, err)
		}
	})
}

// TestSessionFlood checks that when all sessions are in use, an additional client is refused, while
// clients with active sessions can continue.
func TestSessionFlood(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		if testing.Short() {
			t.Skip("opens 10,000 sessions")
		}
		db := replkvtest.Open(t)
		f := &front{}
		f.start(t, db)
		defer func() { f.stop() }()
		cl, err := client.Dial(through(f))
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		if _, err := cl.Set(t.Context(), "k", nil); err != nil {
			t.Fatal(err)
		}
		k := kvClient(t, f)
		var refused atomic.Int64
		var wg sync.WaitGroup
		for range 100 {
			wg.Go(func() {
				for range store.MaxSessions / 100 {
					s, err := k.OpenSession(t.Context(), &replkvv1.OpenSessionRequest{})
					if err == nil {
						_, err = k.Write(t.Context(), &replkvv1.WriteRequest{Session: s.GetSession(), Seq: 1, Operations: []*replkvv1.WriteOperation{setOf("flood", 1)}})
					}
					switch code := status.Code(err); {
					case code == codes.NotFound: // another client took its session before it could write
						refused.Add(1)
					case code == codes.ResourceExhausted:
						refused.Add(1)
						err = wire.FromStatus(err)
						if !errors.Is(err, replkv.ErrOverloaded) || replkv.OutcomeOf(err) != replkv.OutcomeNotDone {
							t.Errorf("got %v (%v)", err, replkv.OutcomeOf(err))
						}
					case err != nil:
						t.Error(err)
						return
					}
				}
			})
		}
		wg.Wait()
		if n := refused.Load(); n != 1 { // one session belongs to the client cl
			t.Errorf("%d sessions were refused", n)
		}
		for range 2 { // the client and the member itself can still write
			if _, err := cl.Set(t.Context(), "k", nil); err != nil {
				t.Errorf("the client: %v", err)
			}
			if _, err := db.Set(t.Context(), "k", nil); err != nil {
				t.Errorf("the member: %v", err)
			}
		}
		if item, err := db.Get(t.Context(), "k"); err != nil || item.Version != 5 {
			t.Errorf("%+v, %v", item, err)
		}
	})
}

// TestIdleSession checks that a client whose session has expired continues with a new one, and that
// batches from the old session are refused for good.
func TestIdleSession(t *testing.T) {
	var ahead atomic.Int64 // how far the store's clock is ahead
	db, err := replkv.Open(hook.WithEdges(replkv.Config{Dir: t.TempDir()}, hook.Edges{Now: func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }}))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	f := &front{}
	f.start(t, db)
	defer func() { f.stop() }()
	cl, err := client.Dial(through(f))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	k := kvClient(t, f)
	s, err := k.OpenSession(t.Context(), &replkvv1.OpenSessionRequest{})
	if err != nil {
		t.Fatal(err)
	}
	req := &replkvv1.WriteRequest{Session: s.GetSession(), Seq: 1, Operations: []*replkvv1.WriteOperation{setOf("k", 1)}}
	for range 3 {
		if _, err := k.Write(t.Context(), req); err != nil {
			t.Fatal(err)
		}
	}
	for range 3 {
		if _, err := cl.Set(t.Context(), "k", nil); err != nil {
			t.Errorf("the client: %v", err)
		}
		ahead.Add(int64(time.Hour))
	}
	_, err = k.Write(t.Context(), req)
	if err = wire.FromStatus(err); !errors.Is(err, replkv.ErrSessionNotFound) || replkv.OutcomeOf(err) != replkv.OutcomeNotDone {
		t.Errorf("got %v (%v)", err, replkv.OutcomeOf(err))
	}
	if item, err := db.Get(t.Context(), "k"); err != nil || item.Version != 4 {
		t.Errorf("%+v, %v", item, err)
	}
}

// TestRemoteWritesAreBounded checks that a member that cannot reach a leader limits the total size
// of its clients' waiting writes.
func TestRemoteWritesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3, WithConfig(func(_ int, cfg *replkv.Config) { cfg.MaxInFlightBytes = 4 << 20 }))
		servers := fronts(t, c)
		lonely := (c.Leader() + 1) % 3
		k := kvClient(t, servers[lonely])
		s, err := k.OpenSession(t.Context(), &replkvv1.OpenSessionRequest{})
		if err != nil {
			t.Fatal(err)
		}
		write := func(ctx context.Context, seq uint64) error {
			_, err := k.Write(ctx, &replkvv1.WriteRequest{Session: s.GetSession(), Seq: seq, Operations: []*replkvv1.WriteOperation{setOf("k", 1<<20-100)}})
			return wire.FromStatus(err)
		}
		c.Partition([]int{(lonely + 1) % 3, (lonely + 2) % 3})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		got := make(chan error, 5)
		for seq := range uint64(5) {
			go func() { got <- write(ctx, seq+1) }()
		}
		select {
		case err := <-got:
			if !errors.Is(err, replkv.ErrOverloaded) || replkv.OutcomeOf(err) != replkv.OutcomeNotDone {
				t.Errorf("got %v (%v)", err, replkv.OutcomeOf(err))
			}
		case <-time.After(5 * time.Second):
			t.Error("5 MiB of writes are waiting, the limit is 4 MiB")
		}
		cancel()
		for range 4 {
			<-got
		}
		c.Heal()
		c.Quiesce()
		ctx, cancel = context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		for err := write(ctx, 9); err != nil; err = write(ctx, 9) { // the server may not have noticed yet that the other callers are gone
			if !errors.Is(err, replkv.ErrOverloaded) {
				t.Fatal(err)
			}
		}
	})
}
