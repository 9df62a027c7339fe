package large

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/stats"

	"github.com/replkv/replkv"
	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/kv"
)

// reads has the ways to read the first large value.
var reads = map[string]func(context.Context, *client.Client) (kv.Item, error){
	"Get": func(ctx context.Context, c *client.Client) (kv.Item, error) {
		return c.Get(ctx, keyOf(0))
	},
	"Get with an option": func(ctx context.Context, c *client.Client) (kv.Item, error) {
		return c.Get(ctx, keyOf(0), kv.MaxStaleness(time.Second))
	},
	"Txn": func(ctx context.Context, c *client.Client) (kv.Item, error) {
		res, err := c.Txn(ctx, kv.Txn{Then: []kv.Op{kv.GetOp(kv.Key(keyOf(0)))}})
		if err != nil {
			return kv.Item{}, err
		}
		return res.Results[0].Items[0], nil
	},
	"Scan": func(ctx context.Context, c *client.Client) (kv.Item, error) {
		for item, err := range c.Scan(ctx, kv.Prefix("large/")) {
			return item, err
		}
		return kv.Item{}, kv.ErrNotFound
	},
	"Watch": func(ctx context.Context, c *client.Client) (kv.Item, error) {
		for change, err := range c.Watch(ctx, kv.Key(keyOf(0)), kv.AfterRevision(1)) {
			if err != nil {
				return kv.Item{}, err
			}
			return change.Events[0].Item, nil
		}
		return kv.Item{}, kv.ErrNotFound
	},
}

func get(ctx context.Context, c *client.Client) error { return errOf(c.Get(ctx, keyOf(0))) }

// countAnswers adds each large message that gRPC has encoded to g.
func countAnswers(g *gauge) grpc.ServerOption {
	return grpc.StatsHandler(onEvent(func(event stats.RPCStats) {
		if out, ok := event.(*stats.OutPayload); ok && out.Length >= valueBytes {
			g.add(1)
		}
	}))
}

// The clients need a second for each value, so an answer that is not counted yet is nearly written.
func TestLargeAnswersTakeTurns(t *testing.T) {
	for name, read := range reads {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var encoded gauge
				s := single(t, countAnswers(&encoded))
				s.fill(1)
				all := s.crowd(60, valueBytes, func(ctx context.Context, c *client.Client) error {
					item, err := read(ctx, c)
					if err == nil && !bytes.Equal(item.Value, valueOf(0)) {
						err = fmt.Errorf("got a value of %d bytes", len(item.Value))
					}
					return err
				})
				time.Sleep(time.Second / 3)
				if n := encoded.highest(); n > maxAnswers || n < maxAnswers/2 {
					t.Errorf("the member has encoded %d answers, and has space for %d", n, maxAnswers)
				}
				within(t, 4*time.Second, "the crowd", func() error { all.Wait(); return nil })
			})
		})
	}
}

func TestFastReaderPassesSlowCrowd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := single(t)
		s.fill(1)
		fast := s.client(0)
		defer s.crowd(100, valueBytes/3, get).Wait()
		for range 10 {
			time.Sleep(time.Second / 10)
			for name, read := range reads {
				within(t, 20*roundTrip, name, func() error { return errOf(read(t.Context(), fast)) })
			}
			time.Sleep(time.Second)
		}
	})
}

// The client is known to be slow, so it would get no space before the crowd.
func TestSmallReadsDoNotWaitForSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := single(t), t.Context()
		s.fill(1)
		var keys []string
		for i := range 20 {
			keys = append(keys, fmt.Sprint("small/", i))
			must(t, errOf(s.DB(0).Set(ctx, keys[i], make([]byte, 4000))))
		}
		c := s.client(valueBytes)
		must(t, get(ctx, c))
		defer s.crowd(60, valueBytes/3, get).Wait()
		time.Sleep(time.Second / 10)
		within(t, time.Second/2, "GetMany", func() error {
			items, err := c.GetMany(ctx, keys...)
			if err == nil && len(items) != len(keys) {
				err = fmt.Errorf("got %d items", len(items))
			}
			return err
		})
		within(t, time.Second/2, "Scan", func() error { return errOf(collect(ctx, c, kv.Prefix("small/"))) })
	})
}

func collect(ctx context.Context, s kv.KV, r kv.Range, opts ...kv.ScanOption) (items []kv.Item, _ error) {
	for item, err := range s.Scan(ctx, r, opts...) {
		if err != nil {
			return nil, err
		}
		items = append(items, item)
	}
	return items, nil
}

// Each client stops reading after its first item.
func TestPausedScansLoseOnlyTheirTurn(t *testing.T) {
	const clients, items = 40, 8
	synctest.Test(t, func(t *testing.T) {
		var unread gauge
		s := single(t, countAnswers(&unread))
		s.fill(items)
		other := s.client(valueBytes)
		must(t, get(t.Context(), other)) // it is slow, and so needs the space of the crowd
		unread.add(-1)
		all := s.crowd(clients, valueBytes*4, func(ctx context.Context, c *client.Client) error {
			n := 0
			for _, err := range c.Scan(ctx, kv.Prefix("large/")) {
				if err != nil {
					return err
				}
				unread.add(-1)
				if n++; n == 1 {
					time.Sleep(time.Minute)
				}
			}
			if n != items {
				return fmt.Errorf("got %d items", n)
			}
			return nil
		})
		time.Sleep(30 * time.Second)
		if n := unread.highest(); n > clients*3/2 {
			t.Errorf("%d paused scans have kept %d answers", clients, n)
		}
		within(t, 2*time.Second, "another client's Get", func() error { return get(t.Context(), other) })
		if all.Wait(); s.dials.Load() != clients+1 {
			t.Errorf("%d clients have needed %d connections", clients+1, s.dials.Load())
		}
	})
}

// gRPC drops the unread answers of a canceled call without writing them.
func TestLeftScansKeepNoSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := single(t)
		s.fill(4)
		c := s.client(0)
		for i := range 6 * maxAnswers {
			within(t, 20*roundTrip, "a Scan", func() error {
				for _, err := range c.Scan(t.Context(), kv.Prefix("large/"), kv.Limit(2*(i/maxAnswers%2))) {
					return err
				}
				return kv.ErrNotFound
			})
		}
	})
}

// The scans have to wait at many items, while the keys change.
func TestScansThatWaitReadOneRevision(t *testing.T) {
	const clients = 30
	synctest.Test(t, func(t *testing.T) {
		var asked atomic.Int64
		s, ctx := newSite(t, 1, nil), t.Context()
		s.serve(0, replkv.Authorize(func(_ context.Context, a kv.Access) error {
			if a.Op == "Scan" {
				asked.Add(1)
			}
			return nil
		}))
		random := rand.New(rand.NewPCG(1, 1))
		write := func(i int) error {
			sizes := []int{0, 10, 20_000, 32 << 10, 40_000, 300_000}
			return errOf(s.DB(0).Set(ctx, keyOf(i), make([]byte, sizes[random.IntN(len(sizes))])))
		}
		for i := range 16 {
			must(t, write(i))
		}
		var next atomic.Int64
		all := s.crowd(clients, 4*valueBytes, func(ctx context.Context, c *client.Client) error {
			var rev kv.Revision
			i := int(next.Add(1))
			opts := []kv.ScanOption{kv.Limit(i / 2)}
			if i%2 == 1 {
				opts = append(opts, kv.Reverse())
			}
			got, err := collect(ctx, c, kv.Prefix("large/"), append(opts, kv.ReadAt(&rev))...)
			want, wantErr := collect(ctx, s.DB(0), kv.Prefix("large/"), append(opts, kv.AtRevision(rev))...)
			same := func(a, b kv.Item) bool {
				return a.Key == b.Key && a.ModRevision == b.ModRevision && len(a.Value) == len(b.Value)
			}
			if err == nil && !slices.EqualFunc(got, want, same) {
				err = fmt.Errorf("the %d items differ from the %d of revision %d", len(got), len(want), rev)
			}
			return errors.Join(err, wantErr)
		})
		for range 20 {
			time.Sleep(time.Second / 20)
			must(t, write(random.IntN(20)))
		}
		if all.Wait(); asked.Load() != clients {
			t.Errorf("Authorize has seen %d of %d scans", asked.Load(), clients)
		}
	})
}

func TestGetThatWaitsKeepsItsRevision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := single(t)
		rev, err := s.DB(0).Set(t.Context(), keyOf(0), valueOf(0))
		must(t, err)
		must(t, errOf(s.DB(0).Set(t.Context(), keyOf(0), valueOf(1))))
		s.crowd(2*maxAnswers, valueBytes, func(ctx context.Context, c *client.Client) error {
			item, err := c.Get(ctx, keyOf(0), kv.AtRevision(rev))
			if err == nil && item.ModRevision != rev {
				err = fmt.Errorf("got revision %d, want %d", item.ModRevision, rev)
			}
			return err
		}).Wait()
	})
}

// Streams that nobody reads take the connection's share of the space. Its small answers must not pass
// for their progress.
func TestPausedStreamsHoldUpNoCallOfTheirConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := single(t), t.Context()
		s.fill(1)
		must(t, errOf(s.DB(0).Set(ctx, "medium", make([]byte, 8000))))
		plain := s.plain(grpc.WithStaticStreamWindowSize(64<<10), grpc.WithStaticConnWindowSize(16<<20))
		defer chatter(t, func(ctx context.Context) error {
			return errOf(plain.Get(ctx, &replkvv1.GetRequest{Key: []byte("medium")}))
		})()
		for range 2 * maxAnswers {
			must(t, errOf(plain.Scan(ctx, &replkvv1.ScanRequest{Range: &replkvv1.Range{From: []byte("large/"), To: []byte("large0")}})))
		}
		synctest.Wait()
		within(t, time.Second/2, "a Get", func() error { return errOf(plain.Get(ctx, &replkvv1.GetRequest{Key: []byte(keyOf(0))})) })
	})
}

// The queue is longer than the deadline allows. The space has 48 places, and each answer takes 4 s.
func TestOverloadedSpaceServesWhatItCan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := single(t)
		s.fill(1)
		var served atomic.Int64
		s.crowd(150, valueBytes/4, func(_ context.Context, c *client.Client) error {
			for began := time.Now(); time.Since(began) < 40*time.Second; {
				if get(t.Context(), c) == nil && time.Since(began) > 20*time.Second {
					served.Add(1)
				}
			}
			return nil
		}).Wait()
		if n := served.Load(); n < 48*20/4 {
			t.Errorf("%d Gets have succeeded after the first 20 s", n)
		}
	})
}

// The last watches wait for much longer than a client waits for a silent member.
func TestWatchesThatWaitStayAlive(t *testing.T) {
	const clients = 150
	synctest.Test(t, func(t *testing.T) {
		var begun atomic.Int64
		s := single(t, grpc.ChainStreamInterceptor(func(srv any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler) error {
			begun.Add(1)
			return next(srv, stream)
		}))
		s.fill(1)
		s.crowd(clients, valueBytes/3, func(ctx context.Context, c *client.Client) error { return errOf(reads["Watch"](ctx, c)) }).Wait()
		if begun.Load() != clients {
			t.Errorf("%d clients have begun %d watches", clients, begun.Load())
		}
	})
}

func TestSlowDownloadEnds(t *testing.T) {
	for _, takes := range []time.Duration{4 * time.Second, 8 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			s := single(t)
			s.fill(1)
			c := s.client(valueBytes / int(takes.Seconds()))
			within(t, takes+time.Second, "the Get", func() error { return get(t.Context(), c) })
			if s.dials.Load() != 1 {
				t.Errorf("the client has needed %d connections", s.dials.Load())
			}
		})
	}
}

// The member keeps sending the answers to local reads.
func TestClientLeavesMemberWithoutQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := newSite(t, 3, nil), t.Context()
		s.Lead(1)
		s.serve(0, replkv.AllowAll())
		s.serve(1, replkv.AllowAll())
		c := s.client(0, 0, 1)
		must(t, errOf(c.Set(ctx, keyOf(0), valueOf(0))))
		must(t, get(ctx, c))
		s.Partition([]int{0}, []int{1, 2})
		defer chatter(t, func(ctx context.Context) error { return errOf(c.Get(ctx, keyOf(0), kv.Local())) })()
		within(t, 2100*time.Millisecond, "a Get", func() error { return get(ctx, c) }) // a second until the probe, and one for its answer
	})
}

// A proxy passes the first attempt to a member that is cut off, while large answers keep arriving.
func TestLostGetIsResentBesideLargeAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := single(t, loseFirstGet())
		s.fill(20)
		c := s.client(4 * valueBytes)
		defer chatter(t, func(ctx context.Context) error { return errOf(collect(ctx, c, kv.Prefix("large/"))) })()
		within(t, 5*time.Second, "the Get", func() error { return errOf(c.Get(t.Context(), "small")) })
	})
}

func TestLostGetIsResentOverLongLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := single(t, loseFirstGet())
		c := s.client(0)
		s.net.Delay(hostOf(0), "client1", 200*time.Millisecond)
		within(t, 5*time.Second, "the Get", func() error { return errOf(c.Get(t.Context(), "small")) })
	})
}

func loseFirstGet() grpc.ServerOption {
	var lost atomic.Bool
	return grpc.ChainUnaryInterceptor(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
		if _, isGet := req.(*replkvv1.GetManyRequest); isGet && !lost.Swap(true) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return next(ctx, req)
	})
}
