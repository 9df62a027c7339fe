package service

import (
	"context"
	"errors"
	"math"
	"testing"

	"google.golang.org/grpc"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/member/session"
	"github.com/replkv/replkv/kv"
)

// refusalOnly is a Backend that returns why the layers above it have refused a write.
type refusalOnly struct{ Backend }

func (refusalOnly) Write(_ context.Context, b *session.RemoteBatch) ([]session.RemoteResult, error) {
	return nil, b.Writes[0].Refused
}

func TestRecreateHasTheRulesOfGrant(t *testing.T) {
	grants := func(allowed bool) Options {
		return Options{Authorize: func(_ context.Context, a kv.Access) error {
			if (a.Op == "Grant" && a.Kind == kv.AccessWrite) != allowed {
				return errors.New("not allowed")
			}
			return nil
		}}
	}
	long := kv.MaxLeaseTTL.Milliseconds() + 1
	for name, c := range map[string]struct {
		id, ttl, remaining int64
		options            Options
		want               error
	}{
		"only Grant is allowed": {1, 1000, 1000, grants(true), nil},
		"only Grant is refused": {1, 1000, 1000, grants(false), kv.ErrPermissionDenied},
		"no time left":          {1, 1000, 0, Options{}, nil},
		"no ID":                 {0, 1000, 1000, Options{}, kv.ErrInvalidArgument},
		"short TTL":             {1, 999, 1, Options{}, kv.ErrInvalidArgument},
		"negative time":         {1, 1000, -1, Options{}, kv.ErrInvalidArgument},
		"more than the TTL":     {1, 1000, 1001, Options{}, kv.ErrInvalidArgument},
		"overflow":              {1, 1000, math.MaxInt64, Options{}, kv.ErrInvalidArgument},
		"long TTL":              {1, long, 1000, Options{}, kv.ErrInvalidArgument},
		"LongLeases":            {1, long, 1000, Options{LongLeases: true}, nil},
	} {
		b, err := prepare(grpc.NewServer(), refusalOnly{}, c.options, nil)
		if err != nil {
			t.Fatal(err)
		}
		req := &replkvv1.RecreateRequest{Id: c.id, TtlMs: c.ttl, RemainingMs: c.remaining}
		w := writeOf(&replkvv1.WriteOperation{Operation: &replkvv1.WriteOperation_Recreate{Recreate: req}})
		if _, err := b.Write(t.Context(), &session.RemoteBatch{Seq: 1, Writes: []session.RemoteWrite{w}}); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}
