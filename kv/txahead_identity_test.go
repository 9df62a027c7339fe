package kv_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

func TestFindReadsAheadOnlyForTheSameUser(t *testing.T) {
	type rolesKey struct{}
	const refused = 70
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		fillTeam(t, db, 0)
		errGuest := errors.New("guests may not read")
		requests := 0
		cfg := replkvtest.ClientConfig(db)
		cfg.DialOptions = append(cfg.DialOptions, grpc.WithChainUnaryInterceptor(
			func(ctx context.Context, method string, req, res any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
				requests++
				if roles, ok := ctx.Value(rolesKey{}).([]string); ok && roles[0] == "guest" {
					return errGuest
				}
				return invoke(ctx, method, req, res, conn, opts...)
			}))
		c, _ := countedClient(t, cfg)
		s := beforeGets{c, func(ctx context.Context, key string, _ []kv.GetOption) context.Context {
			ctx, cancel := context.WithCancel(ctx)
			t.Cleanup(cancel)
			if key == "users/"+teamKey(refused) {
				return context.WithValue(ctx, rolesKey{}, []string{"guest"})
			}
			return context.WithValue(ctx, rolesKey{}, []string{"staff"})
		}}
		found := 0
		var last error
		for _, last = range users(s, byTag).Find(t.Context(), "tag", team, kv.Local()) {
			if last == nil {
				found++
			}
		}
		if found != refused || !errors.Is(last, errGuest) || requests > 15 {
			t.Errorf("Find yielded %d records and then %v in %d requests, want %d and the refusal in at most 15", found, last, requests, refused)
		}
	})
}
