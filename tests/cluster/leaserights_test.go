package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
	"github.com/replkv/replkv/transport/memnet"
)

// clientWithRule returns a client that may access the ranges that rule accepts.
func clientWithRule(t *testing.T, db *replkv.DB, rule func(op string, r kv.Range) bool) *client.Client {
	srv := grpc.NewServer()
	err := db.RegisterClient(srv, replkv.Authorize(func(_ context.Context, a replkv.Access) error {
		if slices.ContainsFunc(a.Ranges, func(r kv.Range) bool { return !rule(a.Op, r) }) {
			return errors.New("not yours")
		}
		return nil
	}))
	if err != nil {
		t.Fatal(err)
	}
	network := memnet.New()
	l, err := network.Listen("store:1")
	if err != nil {
		t.Fatal(err)
	}
	go srv.Serve(l)
	t.Cleanup(srv.Stop)
	dial := grpc.WithContextDialer(network.Dialer("client"))
	c, err := client.Dial(client.Config{Endpoints: []string{"passthrough:///store:1"}, Insecure: true, DialOptions: []grpc.DialOption{dial}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// largeLease returns a lease with 1,000 keys below each of "a/" and "c/".
func largeLease(t *testing.T, db *replkv.DB) kv.LeaseID {
	lease, err := db.Grant(t.Context(), time.Hour)
	w := replkv.NewBulkWriter(t.Context(), db)
	for i := range 2000 {
		err = errors.Join(err, w.Set(fmt.Sprintf("%c/%04d", "ac"[i%2], i), nil, kv.WithLease(lease)))
	}
	if err := errors.Join(err, w.Flush()); err != nil {
		t.Fatal(err)
	}
	return lease
}

func withinAOrC(_ string, r kv.Range) bool {
	return kv.Prefix("a/").Covers(r) || kv.Prefix("c/").Covers(r)
}

func TestRightsToALargeLeaseNeedFewOfItsKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		lease := largeLease(t, db)
		var asked atomic.Int64
		c := clientWithRule(t, db, func(op string, r kv.Range) bool {
			asked.Add(1)
			return withinAOrC(op, r)
		})
		_, setErr := c.Set(t.Context(), "a/more", nil, kv.WithLease(lease))
		_, keepErr := c.KeepAliveOnce(t.Context(), lease)
		if err := errors.Join(setErr, keepErr); err != nil || asked.Load() > 400 {
			t.Errorf("two calls have asked about %d ranges, want at most 400: %v", asked.Load(), err)
		}
	})
}

func TestOneForeignKeyProtectsALargeLease(t *testing.T) {
	for _, foreign := range []string{"0", "a/0500x", "a0", "b", "c/1999x", "d"} {
		isOwn := func(key string) bool { return key != foreign }
		for name, rule := range map[string]func(op string, r kv.Range) bool{
			"prefixes":    func(op string, r kv.Range) bool { return withinAOrC(op, r) && !r.Contains(foreign) },
			"all others":  func(_ string, r kv.Range) bool { return !r.Contains(foreign) },
			"single keys": func(_ string, r kv.Range) bool { key, single := r.Single(); return single && isOwn(key) },
			"first key": func(op string, r kv.Range) bool { // expects no range, because it refuses the calls that have one
				key, _ := r.Single()
				return !strings.Contains("DeleteRange Txn", op) && isOwn(key)
			},
		} {
			t.Run(name+" without "+foreign, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					ctx := t.Context()
					db := replkvtest.Open(t)
					lease := largeLease(t, db)
					c := clientWithRule(t, db, rule)
					if _, err := c.Set(ctx, "a/more", nil, kv.WithLease(lease)); err != nil {
						t.Fatal(err)
					}
					if _, err := db.Set(ctx, foreign, nil, kv.WithLease(lease)); err != nil {
						t.Fatal(err)
					}
					_, setErr := c.Set(ctx, "a/further", nil, kv.WithLease(lease))
					_, keepErr := c.KeepAliveOnce(ctx, lease)
					for call, err := range map[string]error{"Set": setErr, "KeepAlive": keepErr, "Revoke": c.Revoke(ctx, lease)} {
						if !errors.Is(err, kv.ErrPermissionDenied) {
							t.Errorf("%s returned %v, want ErrPermissionDenied", call, err)
						}
					}
				})
			})
		}
	}
}
