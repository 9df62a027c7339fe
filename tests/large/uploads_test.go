package large

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/replkv/replkv"
	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/kv"
)

// mediumBytes is too small to be announced to a member with few connections.
const mediumBytes = 120_000

var megabyte = make([]byte, 1_000_000)

func set(ctx context.Context, c *client.Client) error { return errOf(c.Set(ctx, "large", megabyte)) }

// slowWrites delays each large Write, and adds its size to g meanwhile.
func slowWrites(g *gauge, delay time.Duration) grpc.ServerOption {
	return grpc.ChainUnaryInterceptor(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
		if n := proto.Size(req.(proto.Message)); n >= mediumBytes {
			g.add(n)
			defer g.add(-n)
			time.Sleep(delay)
		}
		return next(ctx, req)
	})
}

// onAnnounce lets fn answer in the place of Announce.
func onAnnounce(fn func(context.Context) error) grpc.ServerOption {
	return grpc.ChainStreamInterceptor(func(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
		if info.FullMethod == replkvv1.KV_Announce_FullMethodName {
			return fn(stream.Context())
		}
		return next(srv, stream)
	})
}

func unimplemented(context.Context) error { return status.Error(codes.Unimplemented, "unknown method") }

// A write takes longer than a client may stall, but the member is the one that is slow.
func TestLargeWritesTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var received gauge
		single(t, slowWrites(&received, 2500*time.Millisecond)).crowd(30, 0, set).Wait()
		if n := received.highest(); n > maxUploads || n < maxUploads/2 {
			t.Errorf("the member has held %d bytes of requests, and has space for %d", n, maxUploads)
		}
	})
}

func TestMediumWritesOfManyClientsTakeTurns(t *testing.T) {
	const clients = 250
	synctest.Test(t, func(t *testing.T) {
		var received gauge
		s := single(t, slowWrites(&received, time.Second/10))
		lone := s.client(0)
		within(t, time.Second/10+roundTrip, "a lone client's Set", func() error { return errOf(lone.Set(t.Context(), "medium", megabyte[:mediumBytes])) })
		s.crowd(clients, 0, func(ctx context.Context, c *client.Client) error {
			if _, err := c.Set(ctx, "small", nil); err != nil {
				return err
			}
			return errOf(c.Set(ctx, "medium", megabyte[:mediumBytes]))
		}).Wait()
		if n := received.highest(); n > maxUploads {
			t.Errorf("the member has held %d bytes of requests, and has space for %d", n, maxUploads)
		}
	})
}

// Together, the members have more space than the leader's limit.
func TestGrantedWritesAreNotRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, 3, func(_ int, cfg *replkv.Config) { cfg.MaxInFlightBytes = 12 << 20 })
		s.Lead(0)
		for i := range s.Len() {
			s.serve(i, replkv.AllowAll())
			s.Delay(0, i, 20*time.Millisecond)
		}
		s.crowd(30, 0, set).Wait()
	})
}

func TestOthersPassSlowWriters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := single(t), t.Context()
		fast, slow := s.client(0), s.client(len(megabyte))
		must(t, set(ctx, slow))
		defer s.crowd(32, len(megabyte)/4, set).Wait()
		time.Sleep(time.Second / 10)
		within(t, 20*roundTrip, "a fast client's large Set", func() error { return set(ctx, fast) })

		brief, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		var waiting sync.WaitGroup
		defer waiting.Wait()
		for range 4 {
			waiting.Go(func() {
				err := set(brief, slow)
				if !errors.Is(err, context.DeadlineExceeded) || kv.OutcomeOf(err) != kv.OutcomeNotDone || !strings.Contains(err.Error(), "waited for memory") {
					t.Errorf("a Set without space has returned %v", err)
				}
			})
		}
		time.Sleep(time.Second / 10)
		within(t, 5*roundTrip, "a small Set beside large ones that wait", func() error { return errOf(slow.Set(ctx, "small", nil)) })
	})
}

// announce calls Announce on a new connection, and returns its first message.
func (s *site) announce(bytes uint64) (replkvv1.KVClient, *replkvv1.AnnounceResponse, error) {
	plain := s.plain()
	stream, err := plain.Announce(s.t.Context(), &replkvv1.AnnounceRequest{Bytes: bytes})
	must(s.t, err)
	res, err := stream.Recv()
	return plain, res, err
}

func TestSilentWritersLoseOnlyTheirTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := single(t), t.Context()
		c := s.client(len(megabyte))
		must(t, set(ctx, c))
		var silent []replkvv1.KVClient
		for range 3 { // each counts as the largest message, so two fill the space
			plain, _, err := s.announce(1 << 60)
			must(t, err)
			silent = append(silent, plain)
		}
		conns := s.net.Conns()
		within(t, 4*time.Second, "a Set behind silent clients", func() error { return set(ctx, c) })
		time.Sleep(time.Minute)
		if s.net.Conns() != conns {
			t.Errorf("%d of %d connections are left", s.net.Conns(), conns)
		}
		must(t, errOf(silent[0].Set(ctx, &replkvv1.SetRequest{Key: []byte("late"), Value: megabyte})))
	})
}

func TestAnnounceNeedsTheRightToWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, 1, nil)
		s.serve(0, replkv.Authorize(func(_ context.Context, a kv.Access) error {
			if a.Kind != kv.AccessRead {
				return errors.New("only reading is allowed")
			}
			return nil
		}))
		if _, res, err := s.announce(1 << 20); status.Code(err) != codes.PermissionDenied {
			t.Errorf("got %v and %v", res, err)
		}
	})
}

func TestWriteIsSentWithoutAnAnswer(t *testing.T) {
	for name, answer := range map[string]func(context.Context) error{
		"unknown": unimplemented,
		"refused": func(context.Context) error { return status.Error(codes.PermissionDenied, "not listed") },
		"ended":   func(context.Context) error { return nil },
		"ignored": func(ctx context.Context) error { <-ctx.Done(); return nil },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var asked atomic.Int64
				c := single(t, onAnnounce(func(ctx context.Context) error {
					asked.Add(1)
					return answer(ctx)
				})).client(0)
				for _, pause := range []time.Duration{0, 2 * time.Minute, 0} {
					must(t, set(t.Context(), c))
					time.Sleep(pause)
				}
				if asked.Load() != 2 {
					t.Errorf("the client has asked %d times, want once before and once after the pause", asked.Load())
				}
			})
		})
	}
}

func TestSlowUploadEnds(t *testing.T) {
	for name, c := range map[string]struct {
		bytes    int
		takes    time.Duration
		server   []grpc.ServerOption
		maxDials int64
	}{
		"with reports":    {len(megabyte), 9 * time.Second, nil, 1},
		"without reports": {len(megabyte), 5 * time.Second, []grpc.ServerOption{onAnnounce(unimplemented)}, 2},
		"not announced":   {100_000, 5 * time.Second, nil, 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := single(t, c.server...)
				slow := s.client(c.bytes / int(c.takes.Seconds()))
				must(t, errOf(slow.Set(t.Context(), "large", megabyte[:c.bytes])))
				if s.dials.Load() > c.maxDials {
					t.Errorf("the client has needed %d connections", s.dials.Load())
				}
			})
		})
	}
}

// The member becomes unreachable before the announcement, or during the upload.
func TestLargeWriteLeavesSilentMember(t *testing.T) {
	for _, after := range []time.Duration{0, 1500 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t, 3, nil)
			s.serve(0, replkv.AllowAll())
			s.serve(1, replkv.AllowAll())
			c := s.client(len(megabyte)/2, 0, 1)
			time.AfterFunc(after, func() { s.net.Isolate(hostOf(0)) })
			synctest.Wait()
			within(t, after+5*time.Second, "the Set", func() error { return set(t.Context(), c) })
		})
	}
}

// A proxy passes the first attempt to a member that is cut off, while other calls of the client get through.
func TestLargeWriteIsResentBesideOtherCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lost atomic.Bool
		c := single(t, grpc.ChainUnaryInterceptor(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
			if proto.Size(req.(proto.Message)) >= len(megabyte) && !lost.Swap(true) {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return next(ctx, req)
		})).client(0)
		defer chatter(t, func(ctx context.Context) error { return errOf(c.Set(ctx, "small", megabyte[:4000])) })()
		within(t, 5*time.Second, "the Set", func() error { return set(t.Context(), c) })
	})
}
