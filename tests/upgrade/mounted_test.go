//go:build full

package upgrade

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/internal/testkit/cluster"
)

// TestShutdownWith stops a leader whose server carries its peers, which run the last release. One
// of its handlers keeps using the store.
func TestShutdownWith(t *testing.T) {
	op := newOperator(t)
	op.startMembers()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	db, err := replkv.Open(replkv.Config{Dir: t.TempDir(), ID: "new", Addr: l.Addr().String(), Join: op.endpoints, InsecurePeers: true})
	must(t, err)
	defer db.Close()
	running := make(chan struct{})
	handled := make(chan error, 1)
	useStore := sync.OnceValue(func() (err error) {
		close(running)
		for end := time.Now().Add(4 * time.Second); err == nil && time.Now().Before(end); {
			if _, err = db.Set(ctx, "order", nil); err == nil {
				_, err = db.Get(ctx, "order")
			}
		}
		return err
	})
	srv := grpc.NewServer(replkv.ServerOptions()...)
	defer srv.Stop()
	must(t, db.RegisterPeer(srv))
	must(t, db.RegisterClient(srv, replkv.Authorize(func(context.Context, replkv.Access) error { return useStore() })))
	go srv.Serve(replkv.LimitListener(l, 0))
	must(t, db.Ready(ctx))
	must(t, cluster.Poll(timeout, func() bool { return db.TransferLeadership(ctx, "new") == nil }))

	c, err := client.Dial(client.Config{Endpoints: []string{l.Addr().String()}, Insecure: true})
	must(t, err)
	defer c.Close()
	go func() {
		_, err := c.Get(ctx, "order")
		handled <- err
	}()
	<-running
	must(t, db.ShutdownWith(ctx, srv))
	must(t, <-handled)
}
