package troubles

import (
	"context"
	"errors"
	"maps"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// numbered returns a store in which the key t/same has the same revision, whatever n is.
func numbered(t *testing.T, n, furtherWrites, maxWatches int) (*replkv.DB, map[string]int) {
	db := replkvtest.NewCluster(t, 1, replkvtest.WithConfig(func(_ int, cfg *replkv.Config) { cfg.MaxWatches = maxWatches })).DB(0)
	values := map[string]int{}
	for _, key := range []string{"same", strconv.Itoa(n)} {
		check(t, second(kv.Table[int]{Store: db, Prefix: "t/"}.Set(t.Context(), key, n)))
		values[key] = n
	}
	for range furtherWrites {
		check(t, second(db.Set(t.Context(), "elsewhere", nil)))
	}
	return db, values
}

func TestAnotherStoreTakesTheAddress(t *testing.T) {
	for name, c := range map[string]struct {
		ahead, maxWatches int
		watch, mirror     error
	}{
		"higher revision":         {ahead: 3, watch: kv.ErrCompacted},
		"same revision":           {watch: kv.ErrCompacted},
		"lower revision":          {ahead: -3, watch: kv.ErrFutureRevision, mirror: kv.ErrFutureRevision},
		"lower revision, polling": {ahead: -3, maxWatches: 1, watch: kv.ErrFutureRevision, mirror: kv.ErrFutureRevision},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				old, want := numbered(t, 1, 5, c.maxWatches)
				other, otherValues := numbered(t, 2, 5+c.ahead, 0)
				var serving atomic.Pointer[replkv.DB]
				serving.Store(old)
				s := &site{member: func(int) *replkv.DB { return serving.Load() }}
				remote := s.client(t, 1)
				watched := make(chan error, 1)
				go func() { watched <- awaitEvent(remote.Watch(t.Context(), kv.All())) }()
				time.Sleep(time.Second)
				m, err := kv.Table[int]{Store: remote, Prefix: "t/"}.Mirror(t.Context())
				check(t, err)
				synctest.Wait()
				serving.Store(other)
				s.disconnect()
				time.Sleep(5 * time.Second)
				if c.mirror == nil {
					want = otherValues
				}
				if got, _, err := m.All(); !maps.Equal(got, want) || !errors.Is(err, c.mirror) {
					t.Errorf("the Mirror has %v and %v, want %v and %v", got, err, want, c.mirror)
				}
				remote.Close()
				if err := <-watched; !errors.Is(err, c.watch) {
					t.Errorf("the Watch has ended with %v, want %v", err, c.watch)
				}
			})
		})
	}
}

func TestLockOnAnotherStoreWaitsForItsHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, _ := numbered(t, 1, 20, 0)
		other, _ := numbered(t, 2, 0, 0)
		check(t, campaign(t.Context(), old))
		check(t, campaign(t.Context(), other))
		var serving atomic.Pointer[replkv.DB]
		serving.Store(old)
		s := &site{member: func(int) *replkv.DB { return serving.Load() }}
		remote := s.client(t, 1)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		go campaign(ctx, remote) // it shares what it knows of the queue with later waiters
		time.Sleep(time.Second)
		serving.Store(other)
		s.disconnect()
		s.interceptor.set(status.Error(codes.Unauthenticated, "the first waiter does not notice yet"))
		synctest.Wait()
		session, err := concurrency.NewSession(ctx, remote, 0)
		check(t, err)
		if err := lock(ctx, session); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Lock has returned %v, want it to wait", err)
		}
	})
}

func TestQuietCopyKeepsItsKeysAfterAWipe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, _ := numbered(t, 1, 0, 0)
		wiped, _ := numbered(t, 2, 3, 0)
		var serving atomic.Pointer[replkv.DB]
		serving.Store(old)
		s := &site{member: func(int) *replkv.DB { return serving.Load() }}
		time.AfterFunc(10*time.Second, func() {
			serving.Store(nil)
			s.disconnect()
		})
		time.AfterFunc(time.Minute, func() { serving.Store(wiped) })
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		for c, err := range kv.WatchSnapshot(ctx, s.client(t, 1), kv.Prefix("t/")) {
			if serving.Load() != old && !errors.Is(err, kv.ErrFutureRevision) {
				t.Fatalf("got %v and %v, want ErrFutureRevision", c, err)
			}
			for range 10 {
				check(t, second(old.Set(ctx, "elsewhere", nil)))
			}
		}
	})
}

func TestMirrorMixesNoStores(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, inA := numbered(t, 1, 0, 0)
		b, _ := numbered(t, 2, 0, 0)
		s := &site{member: func(i int) *replkv.DB { return []*replkv.DB{a, b}[i] }}
		var scanned atomic.Bool
		// Only the first Scan goes to b.
		remote := s.client(t, 2, grpc.WithStreamInterceptor(func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
			if strings.HasSuffix(conn.Target(), "0") != scanned.Load() {
				return nil, status.Error(codes.Unavailable, "try the other endpoint")
			}
			scanned.Store(true)
			return open(ctx, desc, conn, method, opts...)
		}))
		m, err := kv.Table[int]{Store: remote, Prefix: "t/"}.Mirror(t.Context())
		check(t, err)
		if got, _, err := m.All(); err != nil || !maps.Equal(got, inA) {
			t.Errorf("the Mirror has %v and %v, want %v", got, err, inA)
		}
	})
}
