package kv_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/test/bufconn"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

const teamSize = 300

var team = kv.Key("team")

func teamKey(i int) string { return fmt.Sprintf("%03d", i) }

// fillTeam gives all members of the team this age.
func fillTeam(t *testing.T, s kv.KV, age int) {
	t.Helper()
	w := users(s, byTag).BulkWriter(t.Context())
	for i := range teamSize {
		must(t, w.Set(teamKey(i), user{Age: age, Tags: []string{"team"}}))
	}
	must(t, w.Flush())
}

// wantTeam calls afterFirst once it has the first record.
func wantTeam(t *testing.T, read string, entries iter.Seq2[kv.Entry[user], error], age int, afterFirst func()) {
	t.Helper()
	n := 0
	for e, err := range entries {
		if err != nil || e.Key != teamKey(n) || e.Value.Age != age {
			t.Fatalf("%s: record %d is %+v, %v; want the age %d", read, n, e, err, age)
		}
		if n == 0 && afterFirst != nil {
			afterFirst()
		}
		n++
	}
	if n != teamSize {
		t.Errorf("%s found %d records, want %d", read, n, teamSize)
	}
}

// countedClient returns a client, and the number of its calls apart from streams.
func countedClient(t *testing.T, cfg client.Config) (*client.Client, *atomic.Int64) {
	calls := new(atomic.Int64)
	cfg.DialOptions = append(cfg.DialOptions, grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, req, res any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			calls.Add(1)
			return invoke(ctx, method, req, res, conn, opts...)
		}))
	c, err := client.Dial(cfg)
	must(t, err)
	t.Cleanup(func() { c.Close() })
	return c, calls
}

func TestRemoteReadsUseBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		ctx := t.Context()
		c, calls := countedClient(t, replkvtest.ClientConfig(db))
		s := kv.Sub(c, "tenant/")
		table := users(s, byTag)
		age := 0
		overwrite := func() { fillTeam(t, kv.Sub(db, "tenant/"), age+1) }
		fillTeam(t, s, age)
		var keys []string
		for i := range 2 * teamSize {
			keys = append(keys, "users/"+teamKey(i))
		}
		for name, read := range map[string]func(string){
			"Find":            func(name string) { wantTeam(t, name, table.Find(ctx, "tag", team), age, overwrite) },
			"Find with Local": func(name string) { wantTeam(t, name, table.Find(ctx, "tag", team, kv.Local()), age, overwrite) },
			"Find with Local through a wrapper": func(name string) {
				wantTeam(t, name, users(getsOneByOne{s}, byTag).Find(ctx, "tag", team, kv.Local()), age, overwrite)
			},
			"Find in a View": func(name string) {
				must(t, s.View(ctx, func(tx *kv.ReadTx) error {
					wantTeam(t, name, table.At(tx).Find("tag", team), age, overwrite)
					return nil
				}))
			},
			"Find in an Update": func(name string) {
				must(t, errOnly(s.Update(ctx, func(tx *kv.Tx) error {
					wantTeam(t, name, table.In(tx).Find("tag", team), age, overwrite)
					return nil
				})))
			},
			"GetMany in a View": func(name string) {
				must(t, s.View(ctx, func(tx *kv.ReadTx) error {
					overwrite()
					items, err := tx.GetMany(keys...)
					if last := items[keys[teamSize-1]]; len(items) != teamSize || last.ModRevision > tx.Revision() {
						t.Errorf("%s returned %d items and %+v, want %d from revision %d", name, len(items), last, teamSize, tx.Revision())
					}
					return err
				}))
			},
		} {
			calls.Store(0)
			read(name)
			if n := calls.Load(); n > 10 {
				t.Errorf("%s took %d calls beside a writer, want at most 10", name, n)
			}
			age++
		}
	})
}

// These are wrappers that applications may have.
type (
	transparent  struct{ kv.KV }
	dropsContext struct{ kv.KV }
	getsOneByOne struct{ kv.KV }
)

func (s dropsContext) GetMany(_ context.Context, keys ...string) (map[string]kv.Item, error) {
	return s.KV.GetMany(context.Background(), keys...)
}

func (s getsOneByOne) GetMany(ctx context.Context, keys ...string) (map[string]kv.Item, error) {
	items := map[string]kv.Item{}
	for _, key := range keys {
		item, err := s.Get(ctx, key)
		if err != nil {
			return nil, err
		}
		items[key] = item
	}
	return items, nil
}

func TestFindNeedsOneQuorumAtMost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const trip = 20 * time.Millisecond
		c := replkvtest.NewCluster(t, 3)
		ctx := t.Context()
		leader := c.Leader()
		db := c.DB(leader)
		remote := c.Client(leader)
		fillTeam(t, db, 0)
		c.Delay((leader+1)%3, leader, trip)
		c.Delay((leader+2)%3, leader, trip)
		for name, s := range map[string]kv.KV{"DB": db, "client": remote, "wrapped DB": transparent{db}, "wrapped client": transparent{remote}} {
			time.Sleep(time.Second)
			began := time.Now()
			wantTeam(t, name, users(s, byTag).Find(ctx, "tag", team), 0, nil)
			if took := time.Since(began); took > trip*3/2 {
				t.Errorf("%s: Find took %v, want one round trip of %v", name, took, trip)
			}
		}

		c.Partition([]int{leader})
		time.Sleep(5 * time.Second)
		for _, s := range []kv.Store{db, remote} {
			for _, s := range []kv.KV{s, transparent{s}, dropsContext{s}, getsOneByOne{s}} {
				wantTeam(t, fmt.Sprintf("Local through %T", s), users(s, byTag).Find(ctx, "tag", team, kv.Local()), 0, nil)
			}
			wantTeam(t, "a wrapper that adds Local", users(addsLocal{localReads{s}}, byTag).Find(ctx, "tag", team), 0, nil)
		}
		c.Heal()
	})
}

type addsLocal struct{ localReads }

func (s addsLocal) Get(ctx context.Context, key string, opts ...kv.GetOption) (kv.Item, error) {
	return s.Store.Get(ctx, key, append(opts, kv.Local())...)
}

// cachesGetMany stands for a wrapper that takes the items of a GetMany for the current ones.
type cachesGetMany struct {
	kv.KV
	t *testing.T
}

func (s cachesGetMany) GetMany(ctx context.Context, keys ...string) (map[string]kv.Item, error) {
	s.t.Error("the wrapper got a GetMany, want Gets whose options show the revision")
	return s.KV.GetMany(ctx, keys...)
}

func TestWrapperSeesTheRevisionOfEachRead(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		fillTeam(t, s, 0)
		rev, err := s.Revision(t.Context())
		must(t, err)
		for _, opt := range []kv.ScanOption{kv.Limit(0), kv.Local(), kv.AtLeast(rev), kv.AtRevision(rev), kv.MaxStaleness(time.Minute)} {
			wantTeam(t, "Find", users(cachesGetMany{s, t}, byTag).Find(t.Context(), "tag", team, opt), 0, nil)
		}
	})
}

// beforeGets calls a function, which may read other keys with the same context and options.
type beforeGets struct {
	kv.KV
	before func(ctx context.Context, key string, opts []kv.GetOption) context.Context
}

func (s beforeGets) Get(ctx context.Context, key string, opts ...kv.GetOption) (kv.Item, error) {
	return s.KV.Get(s.before(ctx, key, opts), key, opts...)
}

func TestFindUsesGetManyIfNoStoreReadsAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, calls := countedClient(t, replkvtest.ClientConfig(replkvtest.Open(t)))
		fillTeam(t, c, 0)
		calls.Store(0)
		ownContext := beforeGets{c, func(context.Context, string, []kv.GetOption) context.Context { return t.Context() }}
		wantTeam(t, "Find", users(ownContext, byTag).Find(t.Context(), "tag", team), 0, nil)
		if n := calls.Load(); n > 10 {
			t.Errorf("Find took %d calls through a wrapper with its own contexts, want at most 10", n)
		}

		const marks = 25 // too few for a step of upkeep
		for i := range marks {
			put(t, users(c), teamKey(i), user{Tags: []string{"team"}})
		}
		calls.Store(0)
		must(t, errOnly(users(ownContext, byTag).Lookup(t.Context(), "tag", "team")))
		if n := calls.Load(); n > 10 {
			t.Errorf("a Lookup with %d marked records took %d calls, want at most 10", marks, n)
		}
	})
}

func TestWrapperReadsOtherKeysInTheLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		fillTeam(t, db, 0)
		c := replkvtest.Client(t, db)
		withLabels := beforeGets{c, func(ctx context.Context, key string, opts []kv.GetOption) context.Context {
			if item, err := c.Get(ctx, "labels/"+key, opts...); !errors.Is(err, kv.ErrNotFound) {
				t.Fatalf("the label of %s is %+v, %v; want ErrNotFound", key, item, err)
			}
			return ctx
		}}
		before := db.Metrics().Reads
		wantTeam(t, "Find", users(withLabels, byTag).Find(t.Context(), "tag", team, kv.Local()), 0, nil)
		if n := db.Metrics().Reads - before; n > 2*teamSize+20 {
			t.Errorf("Find made %d reads, want about two for each of %d records", n, teamSize)
		}
	})
}

func TestBatchesGoOnAfterFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := replkvtest.NewCluster(t, 3)
		leader := cluster.Leader()
		first := (leader + 1) % 3
		fillTeam(t, cluster.DB(leader), 0)
		c, calls := countedClient(t, cluster.ClientConfig(first, leader))
		wantTeam(t, "Find", users(c, byTag).Find(t.Context(), "tag", team, kv.MaxStaleness(time.Nanosecond)), 0, func() { cluster.Crash(first) })
		if n := calls.Load(); n > 15 {
			t.Errorf("Find took %d calls, want at most 15", n)
		}
	})
}

func TestShortFindOutlastsTheHistory(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx := t.Context()
		fillTeam(t, s, 0)
		for e, err := range users(s, byTag).Find(ctx, "tag", team, kv.Limit(64)) {
			must(t, err)
			rev, err := s.Set(ctx, "mailed/"+e.Key, nil)
			must(t, err)
			must(t, s.(compactor).Compact(ctx, rev))
		}
		if n, err := s.Count(ctx, kv.Prefix("mailed/")); n != 64 {
			t.Errorf("the loop ran %d times, want 64: %v", n, err)
		}
	})
}

func TestRecordComesOnceForEachValue(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		table := users(s, byTag)
		put(t, table, "ann", user{Tags: []string{"a", "b", "c"}})
		put(t, table, "bob", user{Tags: []string{"b"}})
		wantKeys(t, table.Find(t.Context(), "tag", kv.All()), "ann ann bob ann")
		must(t, s.View(t.Context(), func(tx *kv.ReadTx) error {
			wantKeys(t, table.At(tx).Find("tag", kv.All()), "ann ann bob ann")
			return nil
		}))
	})
}

func TestUpdateDependsOnlyOnWhatItsLoopHasReached(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		fillTeam(t, s, 0)
		table := users(s, byTag)
		for changed, want := range map[int]int{1: 2, 2: 1} {
			runs := 0
			must(t, errOnly(s.Update(t.Context(), func(tx *kv.Tx) error {
				runs++
				for e, err := range table.In(tx).Find("tag", team) {
					if err != nil || e.Key == teamKey(1) {
						break
					}
				}
				if runs == 1 { // the row stays as it is
					must(t, errOnly(s.Set(t.Context(), "users/"+teamKey(changed), []byte(`{"Tags":["team"]}`))))
				}
				return tx.Set("result", nil)
			})))
			if runs != want {
				t.Errorf("after a write of record %d, the Update ran %d times, want %d", changed, runs, want)
			}
		}
	})
}

// Metrics.Reads does not count what an embedded store reads ahead. Package replkv tests that limit.
func TestBatchesOfLargeRecordsAreSmall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const records = 12
		db := replkvtest.Open(t)
		for i := range records {
			put(t, users(db, byTag), teamKey(i), user{Email: strings.Repeat("x", 600<<10), Tags: []string{"team"}})
		}
		table := users(replkvtest.Client(t, db), byTag)
		before := db.Metrics().Reads
		for _, err := range table.Find(t.Context(), "tag", team, kv.Local()) {
			must(t, err)
			break
		}
		if n := db.Metrics().Reads - before; n >= records/2 {
			t.Errorf("the first of %d large records took %d reads, want fewer than %d", records, n, records/2)
		}
	})
}

// authorizedClient returns a client of a store with a team, whose calls pass through authorize.
func authorizedClient(t *testing.T, authorize func(context.Context, kv.Access) error) *client.Client {
	db := replkvtest.Open(t)
	fillTeam(t, db, 0)
	return clientWithRights(t, db, authorize)
}

func clientWithRights(t *testing.T, db *replkv.DB, authorize func(context.Context, kv.Access) error) *client.Client {
	server := grpc.NewServer(replkv.ServerOptions()...)
	must(t, db.RegisterClient(server, replkv.Authorize(authorize)))
	l := bufconn.Listen(1 << 20)
	go server.Serve(l)
	t.Cleanup(server.Stop)
	dial := grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) })
	c, _ := countedClient(t, client.Config{Endpoints: []string{"passthrough:///0"}, Insecure: true, DialOptions: []grpc.DialOption{dial}})
	return c
}

func TestFindStopsAtTheRecordThatIsRefused(t *testing.T) {
	const refused = 70
	private := "users/" + teamKey(refused)
	for name, asGuest := range map[string]bool{"by its key": false, "by the metadata of its Get": true} {
		synctest.Test(t, func(t *testing.T) {
			c := authorizedClient(t, func(ctx context.Context, a kv.Access) error {
				isGuest := len(metadata.ValueFromIncomingContext(ctx, "guest")) > 0
				if isGuest == asGuest && slices.Contains(a.Ranges, kv.Key(private)) {
					return errors.New("that record is private")
				}
				return nil
			})
			s := beforeGets{c, func(ctx context.Context, key string, _ []kv.GetOption) context.Context {
				if asGuest && key == private {
					return metadata.AppendToOutgoingContext(ctx, "guest", "yes")
				}
				return ctx
			}}
			found := 0
			var last error
			for _, last = range users(s, byTag).Find(t.Context(), "tag", team, kv.Local()) {
				if last == nil {
					found++
				}
			}
			if found != refused || !errors.Is(last, kv.ErrPermissionDenied) {
				t.Errorf("refused %s: Find yielded %d records and then %v, want %d and ErrPermissionDenied", name, found, last, refused)
			}
		})
	}
}

func TestSlowKeysFitIntoTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := authorizedClient(t, func(_ context.Context, a kv.Access) error {
			time.Sleep(time.Duration(len(a.Ranges)) * 200 * time.Millisecond)
			return nil
		})
		wantTeam(t, "Find", users(c, byTag).Find(t.Context(), "tag", team), 0, nil)
	})
}

func TestLoopWaitsOnceForAClusterThatIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := replkvtest.NewCluster(t, 1)
		fillTeam(t, cluster.DB(0), 0)
		cfg := cluster.ClientConfig()
		cfg.RequestTimeout = 10 * time.Second
		c, _ := countedClient(t, cfg)
		var crashed time.Time
		var last error
		for _, last = range users(c, byTag).Find(t.Context(), "tag", team, kv.Local()) {
			if crashed.IsZero() {
				cluster.Crash(0)
				crashed = time.Now()
			}
		}
		if waited := time.Since(crashed); last == nil || waited > cfg.RequestTimeout {
			t.Errorf("Find ended after %v with %v, want an error within %v", waited, last, cfg.RequestTimeout)
		}
	})
}

func TestSlowRequestsKeepTheirBatches(t *testing.T) {
	for _, delay := range []time.Duration{260 * time.Millisecond, 2 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			var requests atomic.Int64
			c := authorizedClient(t, func(_ context.Context, a kv.Access) error {
				if a.Op == "Revision" { // the client probes a slow member
					return nil
				}
				requests.Add(1)
				time.Sleep(delay)
				return nil
			})
			wantTeam(t, "Find", users(c, byTag).Find(t.Context(), "tag", team), 0, nil)
			if n := requests.Load(); n > 17 {
				t.Errorf("a Find of %d records took %d requests of %v each, want at most 17", teamSize, n, delay)
			}
		})
	}
}

// valueCounter is a wrapper that counts the bytes of the values that it returns.
type valueCounter struct {
	kv.KV
	bytes int
}

func (s *valueCounter) Get(ctx context.Context, key string, opts ...kv.GetOption) (kv.Item, error) {
	item, err := s.KV.Get(ctx, key, opts...)
	s.bytes += len(item.Value)
	return item, err
}

func (s *valueCounter) GetMany(ctx context.Context, keys ...string) (map[string]kv.Item, error) {
	items, err := s.KV.GetMany(ctx, keys...)
	for _, item := range items {
		s.bytes += len(item.Value)
	}
	return items, err
}

func TestFindReadsFewLargeRecordsAhead(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		const records = 40
		for i := range records {
			put(t, users(s, byTag), teamKey(i), user{Email: strings.Repeat("x", 100<<10), Tags: []string{"team"}})
		}
		for _, store := range []kv.KV{s, costly{s}} {
			counter := &valueCounter{KV: store}
			found := 0
			for e, err := range users(counter, byTag).Find(t.Context(), "tag", team) {
				must(t, err)
				if found == 0 && counter.bytes > 3<<19 {
					t.Errorf("%T: the first record came after %d bytes", store, counter.bytes)
				}
				if e.Key != teamKey(found) {
					t.Errorf("%T: found %s, want %s", store, e.Key, teamKey(found))
				}
				found++
			}
			if found != records {
				t.Errorf("%T: found %d records, want %d", store, found, records)
			}
		}
	})
}

func TestFindLimitsItsReadsIfRecordsAppearTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const records = 96
		db := replkvtest.Open(t)
		for i := range records {
			put(t, users(db, byTag), teamKey(i), user{Email: strings.Repeat("x", 50_000), Tags: []string{fmt.Sprint(i/32, "a"), fmt.Sprint(i/32, "b")}})
		}
		c, calls := countedClient(t, replkvtest.ClientConfig(db))
		for _, store := range []kv.KV{db, c} {
			counter := &valueCounter{KV: store}
			for _, err := range users(counter, byTag).Find(t.Context(), "tag", kv.All()) {
				must(t, err)
				if counter.bytes > 5<<18 {
					t.Errorf("%T: Find has read %d bytes at once", store, counter.bytes)
				}
				counter.bytes = 0
			}
		}
		if n := calls.Load(); n > 18 {
			t.Errorf("Find took %d requests", n)
		}
	})
}
