package troubles

import (
	"context"
	"errors"
	"strings"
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

func single(t *testing.T) *site {
	db := replkvtest.Open(t)
	return &site{member: func(int) *replkv.DB { return db }}
}

func TestRefusalsEndLoops(t *testing.T) {
	for name, refuse := range map[string]func(*site, kv.KV) error{
		"the server refuses the token": func(s *site, c kv.KV) error {
			defer s.server.set(status.Error(codes.Unauthenticated, "revoked"))
			return second(c.Set(context.Background(), "k", nil))
		},
		"there never was a token": func(s *site, _ kv.KV) error {
			s.tokens.set(errors.New("no such file"))
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := single(t)
				c := s.client(t, 1)
				check(t, refuse(s, c))
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				for _, name := range []string{"Mirror", "WatchSnapshot", "Observe", "Work", "Acquire"} {
					if err := loops[name].run(ctx, c); ctx.Err() != nil || status.Code(err) != codes.Unauthenticated {
						t.Errorf("%s: %v, want it to end with Unauthenticated", name, err)
					}
				}
			})
		})
	}
}

func TestLargeMessageEndsALoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := single(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		key := strings.Repeat("k", 200)
		check(t, second(s.member(0).Set(ctx, key, nil)))
		for _, limit := range []grpc.CallOption{grpc.MaxCallSendMsgSize(100), grpc.MaxCallRecvMsgSize(100)} {
			c := s.client(t, 1, grpc.WithDefaultCallOptions(limit))
			if err := first(kv.WatchSnapshot(ctx, c, kv.Key(key))); ctx.Err() != nil || status.Code(err) != codes.ResourceExhausted {
				t.Errorf("%T: %v, want ResourceExhausted", limit, err)
			}
		}
	})
}

func TestAcquireAndReadyReturnInAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		members := replkvtest.NewCluster(t, 3)
		c := members.Client(0)
		rival, err := concurrency.NewSession(t.Context(), c, time.Hour)
		check(t, err)
		check(t, lock(t.Context(), rival))
		ctx, cancel := context.WithCancel(t.Context())
		defer time.AfterFunc(5*time.Minute, cancel).Stop()
		time.AfterFunc(time.Second, func() { members.Partition([]int{0}, []int{1, 2}) })
		for _, err := range []error{loops["Acquire"].run(ctx, c), c.Ready(ctx)} {
			if ctx.Err() != nil || !errors.Is(err, kv.ErrNoLeader) {
				t.Errorf("got %v, want ErrNoLeader before ctx is done", err)
			}
		}
		members.Heal()
	})
}
