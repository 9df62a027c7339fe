package client

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/resolver"
)

// onceDNS builds resolvers that answer once, after 5 s. The first one fails.
type onceDNS struct{ built atomic.Int32 }

type onceResolver struct{ answer *time.Timer }

func (*onceDNS) Scheme() string                            { return "dns" }
func (onceResolver) ResolveNow(resolver.ResolveNowOptions) {}
func (r onceResolver) Close()                              { r.answer.Stop() }

func (d *onceDNS) Build(_ resolver.Target, cc resolver.ClientConn, _ resolver.BuildOptions) (resolver.Resolver, error) {
	first := d.built.Add(1) == 1
	return onceResolver{time.AfterFunc(5*time.Second, func() {
		if first {
			cc.ReportError(errors.New("no such host"))
		} else {
			cc.UpdateState(resolver.State{})
		}
	})}, nil
}

type countedUpdates struct {
	resolver.ClientConn
	updates atomic.Int32
}

func (c *countedUpdates) UpdateState(resolver.State) error { c.updates.Add(1); return nil }
func (c *countedUpdates) ReportError(error)                {}

func TestNamesAreLookedUpPromptly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var conn countedUpdates
		r, err := promptDNS{&onceDNS{}}.Build(resolver.Target{}, &conn, resolver.BuildOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		want := func(after time.Duration, updates int32) {
			t.Helper()
			if time.Sleep(after); conn.updates.Load() != updates {
				t.Fatalf("%d answers, want %d", conn.updates.Load(), updates)
			}
		}
		want(12*time.Second, 1) // the failed look-up is repeated
		want(time.Hour, 1)      // one that works is not
		for range 14 {          // a connection that keeps failing does not cut the look-up short
			r.ResolveNow(resolver.ResolveNowOptions{})
			time.Sleep(time.Second / 2)
		}
		want(0, 2)
	})
}
