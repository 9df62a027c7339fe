package cluster_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/bridge"
	"github.com/replkv/replkv/internal/testkit/appserver"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// TestWhoWaitsForRepair checks that the application's own gRPC handlers wait for a repair, and that
// the clients of the store's services are told to ask another member.
func TestWhoWaitsForRepair(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := seasoned(t, 3)
		c.Stop(0) // so that its caches are empty
		c.Restart(0)
		c.WaitReady()
		for i := range 3 { // no repair can succeed
			c.damage(i, values)
		}
		db := c.DB(0)
		get := func(ctx context.Context) error {
			_, err := db.Get(ctx, coldKey(0))
			return err
		}
		app := appserver.New(t)
		app.Serve(app.Server("app", db, get), "app:1")
		const limit = 5 * time.Second
		check := func(caller string, waits bool, call func(context.Context) error) {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			began := time.Now()
			if err := call(ctx); err == nil || (time.Since(began) >= limit) != waits {
				t.Errorf("%s returned after %v, and should wait: %v; error: %v", caller, time.Since(began), waits, err)
			}
		}
		check("the application's handler", true, func(ctx context.Context) error { return app.Call(ctx, "app:1") })
		check("a call of etcd's API", false, func(ctx context.Context) error {
			return get(bridge.Of(db).WithUser(ctx, func() string { return "" }))
		})
		remote := replkvv1.NewKVClient(app.Conn("app:1"))
		check("a client's Get", false, func(ctx context.Context) error {
			_, err := remote.Get(ctx, &replkvv1.GetRequest{Key: []byte(coldKey(0))})
			return err
		})
		check("a client's Scan", false, func(ctx context.Context) error {
			stream, err := remote.Scan(ctx, &replkvv1.ScanRequest{Range: &replkvv1.Range{Open: true}})
			if err == nil {
				_, err = stream.Recv()
			}
			return err
		})
		c.damage(1, values) // flips the bits back
		c.damage(2, values)
		c.DB(1).Scrub(t.Context())
		c.wantRepaired(0)
	})
}
