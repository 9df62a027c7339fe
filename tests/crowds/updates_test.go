package crowds

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv"
	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/replkvtest"
)

// This file has many separate clients whose Updates conflict.

const (
	clientTrip = 4 * time.Millisecond
	memberTrip = time.Millisecond
)

// newMembers returns a cluster that member 0 leads. Each member serves clients at host(i).
func newMembers(t *testing.T, trip time.Duration) (*replkvtest.Cluster, *front) {
	c := replkvtest.NewCluster(t, 3)
	c.Lead(0)
	f := newFront(t, trip)
	for i := range 3 {
		c.Delay(i, (i+1)%3, memberTrip/2)
		c.Delay((i+1)%3, i, memberTrip/2)
		f.serve(host(i), c.DB(i))
	}
	return c, f
}

func host(member int) string { return fmt.Sprint("member", member) }

// clients returns n clients that have opened their sessions.
func (f *front) clients(n int, hosts ...string) []replkv.KV {
	stores := make([]replkv.KV, n)
	for i := range stores {
		stores[i] = f.direct(hosts...)
		must(f.t, errOf(stores[i].Set(f.t.Context(), "hello", nil)))
	}
	return stores
}

// change is the function of an Update. caller numbers the stores of a contest.
type change func(tx *replkv.Tx, caller int) error

func increment(tx *replkv.Tx, _ int) error { return errOf(tx.Add("hot", 1)) }

var errSoldOut = errors.New("sold out")

// result describes a contest.
type result struct {
	updates []int // of each caller
	runs    float64
	trips   float64 // the time for each Update, as a multiple of clientTrip
}

// contest lets each store make one Update, and further ones until d has passed.
func contest(t *testing.T, stores []replkv.KV, d time.Duration, fn change) result {
	t.Helper()
	updates := make([]int, len(stores))
	var runs, total, failed atomic.Int64
	var callers sync.WaitGroup
	began := time.Now()
	for i, s := range stores {
		callers.Go(func() {
			for updates[i] == 0 || time.Since(began) < d {
				_, err := s.Update(t.Context(), func(tx *replkv.Tx) error {
					runs.Add(1)
					return fn(tx, i)
				})
				if err != nil && err != errSoldOut && failed.Add(1) == 1 {
					t.Errorf("caller %d: %v", i, err)
				}
				updates[i]++
				total.Add(1)
			}
		})
	}
	callers.Wait()
	r := result{
		updates: updates,
		runs:    float64(runs.Load()) / float64(total.Load()),
		trips:   float64(time.Since(began)) / float64(clientTrip) / float64(total.Load()),
	}
	t.Logf("%d Updates, %d failed; %.1f runs and %.2f round trips for each", total.Load(), failed.Load(), r.runs, r.trips)
	return r
}

// An Update loses twice, and wins in its turn. The rest is for turns that others spoil.
const maxRuns = 4.5

func TestClientsTakeTurns(t *testing.T) {
	const n = 60
	for name, fn := range map[string]change{
		"one key": increment,
		"several keys": func(tx *replkv.Tx, caller int) error {
			return errOf(tx.Add(fmt.Sprint("hot", caller%3), 1))
		},
		"another key comes first": func(tx *replkv.Tx, caller int) error {
			return errors.Join(errOf(tx.Add(fmt.Sprint("account", caller), 1)), increment(tx, caller))
		},
		"in a Sub": func(tx *replkv.Tx, caller int) error { return increment(tx.Sub("tenant/"), caller) },
		"take the first key": func(tx *replkv.Tx, _ int) error {
			for item, err := range tx.Scan(replkv.Prefix("jobs/"), replkv.Limit(1)) {
				return errors.Join(err, tx.Delete(item.Key))
			}
			return errors.New("no job is left")
		},
		"append after the last key": func(tx *replkv.Tx, _ int) error {
			for item, err := range tx.Scan(replkv.Prefix("jobs/"), replkv.Reverse(), replkv.Limit(1)) {
				return errors.Join(err, tx.Set(item.Key+"+", nil))
			}
			return errors.New("there is no job")
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db := replkvtest.Open(t)
				for i := range n {
					must(t, errOf(db.Set(t.Context(), fmt.Sprint("jobs/", i), nil)))
				}
				f := newFront(t, clientTrip)
				f.serve("store", db)
				if r := contest(t, f.clients(n, "store"), 0, fn); r.runs > maxRuns || r.trips > 3 {
					t.Error("that is too much")
				}
			})
		})
	}
}

// The leader's clients see each commit first, but must not starve those of the followers.
func TestClientsOfAllMembersShareOneLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, f := newMembers(t, clientTrip)
		stores := slices.Concat(f.clients(10, host(0)), f.clients(10, host(1)), f.clients(10, host(2)))
		r := contest(t, stores, time.Second, increment)
		if r.runs > maxRuns || r.trips > 2.5 || slices.Min(r.updates) < 3 {
			t.Errorf("Updates of each client: %v", r.updates)
		}
		item, err := c.DB(0).Get(t.Context(), "hot")
		if want := fmt.Sprint(sum(r.updates)); string(item.Value) != want {
			t.Errorf("the counter is %q after %s Updates: %v", item.Value, want, err)
		}
	})
}

func sum(list []int) (n int) {
	for _, x := range list {
		n += x
	}
	return n
}

// withoutTurns makes a server ignore requests for turns, as an older member does. So its clients
// behave like older clients.
func withoutTurns(asked *atomic.Int64) grpc.ServerOption {
	return grpc.UnaryInterceptor(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
		if r, ok := req.(*replkvv1.RevisionRequest); ok && r.Turn != nil {
			asked.Add(1)
			r.Turn = nil
		}
		return next(ctx, req)
	})
}

// shareKey lets clients on the leader compete with others, for 400 round trips.
func shareKey(t *testing.T, f *front, others []replkv.KV) {
	const n = 12
	r := contest(t, append(f.clients(n, host(0)), others...), 400*f.trip, increment)
	// A caller that starves makes one Update, which ends when the others have stopped.
	if slices.Min(r.updates[:n]) < 4 || slices.Min(r.updates[n:]) < 2 {
		t.Errorf("Updates of each caller: %v", r.updates)
	}
}

func TestLineSharesKeyWithMembers(t *testing.T) {
	for name, members := range map[string][]int{
		"a caller on the leader": {0},
		"callers on the leader":  {0, 0, 0},
		"a caller on a follower": {1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, f := newMembers(t, clientTrip)
				var callers []replkv.KV
				for _, i := range members {
					callers = append(callers, c.DB(i))
				}
				shareKey(t, f, callers)
			})
		})
	}
}

func TestLineSharesKeyWithOlderClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, f := newMembers(t, 20*time.Millisecond)
		f.serve("older", c.DB(0), withoutTurns(new(atomic.Int64)))
		shareKey(t, f, f.clients(1, "older"))
	})
}

func TestOlderMemberIsAskedOnceInAnUpdate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 20
		var asked atomic.Int64
		f := newFront(t, clientTrip)
		f.serve("older", replkvtest.Open(t), withoutTurns(&asked))
		contest(t, f.clients(n, "older"), 0, increment)
		if asked.Load() == 0 || asked.Load() > n {
			t.Errorf("%d Updates asked %d times", n, asked.Load())
		}
	})
}

// Each Update must see the sales before it, also if it ends without a write.
func TestLineEndsQuicklyWhenSoldOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n, stock = 100, 5
		db := replkvtest.Open(t)
		f := newFront(t, clientTrip)
		f.serve("store", db)
		r := contest(t, f.clients(n, "store"), 0, func(tx *replkv.Tx, _ int) error {
			sold, err := tx.Add("sold", 1)
			if sold > stock {
				return errSoldOut
			}
			return err
		})
		item, err := db.Get(t.Context(), "sold")
		if r.trips > 1 || string(item.Value) != fmt.Sprint(stock) {
			t.Errorf("%q were sold: %v", item.Value, err)
		}
	})
}

// A wait of several seconds must not look like a member that has stopped answering.
func TestLongWaitKeepsItsPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFront(t, 100*time.Millisecond)
		f.serve("store", replkvtest.Open(t))
		if r := contest(t, f.clients(70, "store"), 0, increment); r.runs > maxRuns {
			t.Error("that is too much")
		}
	})
}

func TestLineSurvivesItsLeader(t *testing.T) {
	for name, end := range map[string]func(*replkvtest.Cluster, int){
		"stop":  (*replkvtest.Cluster).Stop,
		"crash": (*replkvtest.Cluster).Crash,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, f := newMembers(t, clientTrip)
				stores := append(f.clients(30, host(0), host(2)), f.clients(30, host(1))...)
				var running sync.WaitGroup
				running.Go(func() {
					if r := contest(t, stores, 0, increment); r.runs > 2*maxRuns {
						t.Error("that is too much")
					}
				})
				time.Sleep(20 * clientTrip)
				end(c, 0)
				running.Wait()
			})
		})
	}
}

// serveTurns returns a server with these rights, and a function that asks it for a turn of a second.
func serveTurns(t *testing.T, db *replkv.DB, rights replkv.ServiceOption) (*grpc.Server, func(key string) (*replkvv1.RevisionResponse, error)) {
	f := newFront(t, 0)
	server := grpc.NewServer()
	must(t, db.RegisterClient(server, rights))
	l, err := f.net.Listen("store:1")
	must(t, err)
	go server.Serve(l)
	t.Cleanup(server.Stop)
	conn, err := grpc.NewClient("passthrough:///store:1", grpc.WithContextDialer(f.net.Dialer(caller)), grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	return server, func(key string) (*replkvv1.RevisionResponse, error) {
		turn := &replkvv1.TurnRequest{
			Key:   []byte(key),
			RunUs: time.Second.Microseconds(),
		}
		return replkvv1.NewKVClient(conn).Revision(t.Context(), &replkvv1.RevisionRequest{Turn: turn})
	}
}

func TestTurnNeedsRightsToReadAndWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		_, ask := serveTurns(t, db, replkv.Authorize(func(_ context.Context, a replkv.Access) error {
			for _, r := range a.Ranges {
				if key, _ := r.Single(); !strings.Contains(key, a.Kind.String()) {
					return errors.New("the key does not name this right")
				}
			}
			return nil
		}))
		for key, want := range map[string]codes.Code{
			"read":       codes.PermissionDenied,
			"write":      codes.PermissionDenied,
			"read write": codes.OK,
		} {
			must(t, errOf(db.Set(t.Context(), key, []byte("value"))))
			res, err := ask(key)
			if status.Code(err) != want || (res.GetTurn().GetItem() != nil) != (want == codes.OK) {
				t.Errorf("%s: %v, %v", key, res, err)
			}
		}
	})
}

func TestShutdownDoesNotWaitForTheLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		server, ask := serveTurns(t, db, replkv.AllowAll())
		var waiting sync.WaitGroup
		for range 10 {
			waiting.Go(func() { ask("hot") })
		}
		synctest.Wait()
		began := time.Now()
		must(t, db.ShutdownWith(t.Context(), server))
		waiting.Wait()
		if took := time.Since(began); took >= time.Second {
			t.Errorf("it took %v", took)
		}
	})
}

// A client that rewrites a key without a pause never loses, so no line slows it down.
func TestBusyClientStarvesNoOther(t *testing.T) {
	copyHot := func(tx *replkv.Tx, _ int) error {
		return errors.Join(errOf(tx.GetMany("hot")), tx.Set("copy", nil))
	}
	configFirst := func(tx *replkv.Tx, caller int) error {
		return errors.Join(errOf(tx.GetMany("config")), increment(tx, caller))
	}
	scanFirst := func(tx *replkv.Tx, caller int) error {
		for _, err := range tx.Scan(replkv.Prefix("h")) {
			must(t, err)
		}
		return increment(tx, caller)
	}
	for name, c := range map[string]struct {
		busy   change
		other  change
		server []grpc.ServerOption
	}{
		"a writer":                {increment, increment, nil},
		"a writer without turns":  {increment, increment, []grpc.ServerOption{withoutTurns(new(atomic.Int64))}},
		"another key comes first": {configFirst, configFirst, nil},
		"a reader":                {increment, copyHot, nil},
		"a reader beside scans":   {scanFirst, copyHot, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFront(t, 100*time.Millisecond)
				f.serve("store", replkvtest.Open(t), c.server...)
				stores := f.clients(2, "store")
				must(t, errOf(stores[0].Set(t.Context(), "hot", []byte("0"))))
				var busy sync.WaitGroup
				defer busy.Wait()
				busy.Go(func() { contest(t, stores[:1], 250*f.trip, c.busy) })
				for i := range 12 { // each begins at another point of the busy client's cycle
					time.Sleep(5*f.trip + time.Duration(i)*f.trip/4)
					if r := contest(t, stores[1:], 0, c.other); r.runs > maxRuns {
						t.Fatalf("Update %d has run %.0f times", i, r.runs)
					}
				}
			})
		})
	}
}

// The busy client writes another key each time, so it commits every two round trips.
func TestScanBesideBusyInserts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFront(t, clientTrip)
		f.serve("store", replkvtest.Open(t))
		inserts := 0
		r := contest(t, f.clients(2, "store"), 200*f.trip, func(tx *replkv.Tx, caller int) error {
			if caller == 0 {
				inserts++
				return errOf(tx.Add(fmt.Sprint("orders/", inserts), 1))
			}
			time.Sleep(f.trip / 10) // the two would otherwise stay in step
			for _, err := range tx.Scan(replkv.Prefix("orders/"), replkv.Limit(1000)) {
				must(t, err)
			}
			return tx.Set("total", nil)
		})
		if r.updates[1] < 5 { // a caller that starves makes one Update
			t.Errorf("Updates of the busy client and of the other: %v", r.updates)
		}
	})
}
