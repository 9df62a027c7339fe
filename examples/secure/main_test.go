//go:build full && unix

package main

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/process"
	"github.com/replkv/replkv/internal/testkit/testcert"
)

func TestMain(m *testing.M) {
	if os.Getenv("SHOP_REPLICA") != "" {
		main()
		return
	}
	m.Run()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestRollingRestarts restarts each of three processes ten times, under load.
func TestRollingRestarts(t *testing.T) {
	dir := t.TempDir()
	cert := testcert.Issue(t, nil, x509.Certificate{DNSNames: []string{"shop"}})
	testcert.Write(t, cert, filepath.Join(dir, "shop.crt"), filepath.Join(dir, "shop.key"))
	t.Setenv("SHOP_REPLICA", "1")
	t.Setenv("SHOP_TOKEN", "token")
	t.Setenv("REPLKV_SECRET", rand.Text()+rand.Text())
	program, err := os.Executable()
	must(t, err)
	replicas, err := process.NewCluster(dir, "a", "b", "c")
	must(t, err)
	replicas.EndWith(t)
	var addrs []string
	var all resolver.State
	start := func(i int) {
		cmd := exec.Command(program, "-id", replicas.Members[i].ID, "-peers", replicas.Table(nil), "-addr", addrs[i])
		cmd.Dir = dir
		must(t, replicas.Members[i].Start(cmd))
	}
	for i := range replicas.Members {
		addr, err := process.ReserveAddr()
		must(t, err)
		addrs = append(addrs, addr)
		all.Addresses = append(all.Addresses, resolver.Address{Addr: addr})
		start(i)
	}
	for _, m := range replicas.Members {
		must(t, m.Await("serving at", time.Minute))
	}

	trust := &tls.Config{RootCAs: testcert.Pool(cert), ServerName: "shop"}
	names := manual.NewBuilderWithScheme("replicas")
	names.InitialState(all)
	cc, err := grpc.NewClient("replicas:///shop", grpc.WithResolvers(names), grpc.WithTransportCredentials(credentials.NewTLS(trust)),
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig":[{"round_robin":{}}]}`),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: 50 * time.Millisecond, MaxDelay: 50 * time.Millisecond, Multiplier: 1}, MinConnectTimeout: time.Minute}))
	must(t, err)
	defer cc.Close()
	c, err := client.Dial(client.Config{Endpoints: addrs, TLS: trust})
	must(t, err)
	defer c.Close()
	var answered sync.Map // its keys are the addresses that have served an order
	order := func(ctx context.Context) error {
		var from peer.Peer
		err := cc.Invoke(ctx, orderMethod, wrapperspb.String("tea"), new(wrapperspb.Int64Value), grpc.Peer(&from))
		if err == nil {
			answered.Store(from.Addr.String(), nil)
		}
		return err
	}
	restock := func(ctx context.Context) error {
		_, err := c.Set(ctx, "catalog/tea", nil)
		if err == nil {
			_, err = c.Get(ctx, "catalog/tea")
		}
		return err
	}
	if own, store := order(t.Context()), restock(t.Context()); status.Code(own) != codes.Unauthenticated || !errors.Is(store, replkv.ErrPermissionDenied) {
		t.Errorf("without the token: %v and %v, want two refusals", own, store)
	}
	ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer token")
	if _, err := c.Set(ctx, "orders/tea", nil); !errors.Is(err, replkv.ErrPermissionDenied) {
		t.Errorf("a write outside the catalog: %v, want a refusal", err)
	}

	var calls atomic.Int64
	var ended atomic.Bool
	var callers sync.WaitGroup
	defer callers.Wait()
	defer ended.Store(true)
	for _, call := range []func(context.Context) error{order, order, order, order, restock, restock} {
		callers.Go(func() {
			for ; !ended.Load(); calls.Add(1) {
				if err := call(ctx); err != nil {
					t.Errorf("a call failed during the restarts: %v", err)
					return
				}
			}
		})
	}
	for range 10 {
		for i, m := range replicas.Members {
			must(t, m.Stop())
			answered.Clear()
			start(i)
			must(t, m.Await("serving at", time.Minute))
			must(t, cluster.Poll(time.Minute, func() bool {
				_, back := answered.Load(addrs[i])
				return back
			}))
		}
	}
	t.Logf("%d calls", calls.Load())
}
