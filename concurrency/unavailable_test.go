package concurrency_test

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// TestUnavailable tests gRPC UNAVAILABLE errors without details, as returned for a broken
// connection or by a proxy that has no backend. Lock and WatchSnapshot must keep trying.
func TestUnavailable(t *testing.T) {
	sweep.Heavy(t)
	db := replkvtest.Open(t)
	var fail atomic.Int64
	gone := func() error {
		if fail.Add(-1) >= 0 {
			return status.Error(codes.Unavailable, "error reading from server: EOF")
		}
		return nil
	}
	c := dial(t, db, grpc.UnaryInterceptor(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, h grpc.UnaryHandler) (any, error) {
		if err := gone(); err != nil {
			return nil, err
		}
		return h(ctx, req)
	}), grpc.StreamInterceptor(func(s any, ss grpc.ServerStream, _ *grpc.StreamServerInfo, h grpc.StreamHandler) error {
		if err := gone(); err != nil {
			return err
		}
		return h(s, ss)
	}))
	s := newSession(t, c, 0)
	for n := range int64(3) {
		m := concurrency.NewMutex(s, "job")
		fail.Store(n + 1)
		if _, err := m.Lock(t.Context()); err != nil {
			t.Errorf("Lock, the first %d RPCs fail: %v", n+1, err)
			continue
		}
		unlock(t, m)
	}
	fail.Store(1)
	for _, err := range kv.WatchSnapshot(t.Context(), c, kv.Prefix("job")) {
		if err != nil {
			t.Errorf("WatchSnapshot: %v", err)
		}
		break
	}
}

// TestUnlockAfterClose checks that once the store is closed, Unlock and Resign return immediately,
// and the session has ended.
func TestUnlockAfterClose(t *testing.T) {
	db := replkvtest.Open(t)
	c := dial(t, db)
	for i, store := range []interface {
		concurrency.Store
		io.Closer
	}{c, db} {
		name := []string{"client", "handle"}[i]
		s, err := concurrency.NewSession(t.Context(), store, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		m, e := concurrency.NewMutex(s, name), concurrency.NewElection(s, name+"/election")
		if _, err := m.Lock(t.Context()); err != nil {
			t.Fatal(err)
		}
		if _, err := e.Campaign(t.Context(), []byte("me")); err != nil {
			t.Fatal(err)
		}
		if err := store.Close(); err != nil {
			t.Fatal(err)
		}
		for what, release := range map[string]func(context.Context) error{"Unlock": m.Unlock, "Resign": e.Resign} {
			if err := release(t.Context()); !errors.Is(err, kv.ErrClosed) {
				t.Errorf("%s: %s: %v", name, what, err)
			}
		}
		<-s.Done()
	}
}
