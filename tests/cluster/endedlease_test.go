package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"

	"github.com/replkv/replkv"
	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
)

// withEachCaller runs a test with the secret, whose leases are not checked, and with a credential
// for app/.
func withEachCaller(t *testing.T, test func(*testing.T, *guarded, *client.Client)) {
	t.Run("control: secret", func(t *testing.T) {
		withGuarded(t, func(t *testing.T, c *guarded) { test(t, c, c.dial(c.secret, 0)) })
	})
	t.Run("credential", func(t *testing.T) {
		withGuarded(t, func(t *testing.T, c *guarded) { test(t, c, c.as("app", time.Hour)) })
	})
}

// An Update runs again if a key that it has read changes. The lease of a key with a TTL ends with
// such a change.
func TestEndedLeaseRepeatsUpdate(t *testing.T) {
	withEachCaller(t, func(t *testing.T, c *guarded, db *client.Client) {
		ctx, runs := t.Context(), 0
		_, err := db.Set(ctx, "app/k", nil, kv.TTL(time.Hour))
		c.must(err)
		_, err = db.Update(ctx, func(tx *kv.Tx) error {
			err := tx.Set("app/k", []byte("mine"), kv.KeepLease())
			if runs++; runs == 1 {
				_, err := c.DB(0).Set(ctx, "app/k", []byte("permanent"))
				c.must(err)
			}
			return err
		})
		if err != nil {
			t.Errorf("after %d runs: %v", runs, err)
		}
	})
}

// A record with a TTL gets a new lease with each Set. No call below names a lease.
func TestEndedLeaseRepeatsIndexedWrites(t *testing.T) {
	type table = kv.IndexedTable[string]
	for name, call := range map[string]func(context.Context, table) error{
		"Set with KeepLease": func(ctx context.Context, users table) error {
			_, err := users.Set(ctx, "ann", "mine", kv.KeepLease())
			return err
		},
		"Set by a release that lacks an index": func(ctx context.Context, users table) error {
			users.Indexes = users.Indexes[:1]
			_, err := users.Set(ctx, "ann", "mine")
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			withEachCaller(t, func(t *testing.T, c *guarded, db *client.Client) {
				ctx, same := t.Context(), func(v string) []string { return []string{v} }
				other := table{Store: c.DB(0), Prefix: "app/users/", IndexPrefix: "app/index/", Indexes: []kv.Index[string]{{Name: "a", Values: same}, {Name: "b", Values: same}}}
				set := func() {
					_, err := other.Set(ctx, "ann", "other", kv.TTL(time.Hour))
					c.must(err)
				}
				set()
				users, rivals := other, 3
				meanwhile := func() {
					if rivals--; rivals >= 0 {
						set()
					}
				}
				users.Store, users.Indexes = db, []kv.Index[string]{{Name: "a", Values: func(v string) []string { meanwhile(); return same(v) }}, other.Indexes[1]}
				if err := call(ctx, users); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// kv.Adder and kv.KeepLease: WithLease applies only if the key does not exist yet.
func TestEndedLeaseIsIgnoredWhereItDoesNotApply(t *testing.T) {
	withEachCaller(t, func(t *testing.T, c *guarded, db *client.Client) {
		ctx := t.Context()
		ended, err := db.Grant(ctx, time.Minute)
		c.must(err)
		c.must(db.Revoke(ctx, ended))
		_, err = db.Set(ctx, "app/n", []byte("1"))
		c.must(err)
		if _, err := db.Add(ctx, "app/n", 1, kv.WithLease(ended)); err != nil {
			t.Errorf("Add: %v", err)
		}
		if _, err := db.Set(ctx, "app/n", nil, kv.KeepLease(), kv.WithLease(ended)); err != nil {
			t.Errorf("Set with KeepLease: %v", err)
		}
	})
}

// withBatches runs a test without Authorize, and with one that allows everything. send sends batch
// 1 of a session.
func withBatches(t *testing.T, test func(t *testing.T, c *guarded, send func(...*replkvv1.WriteOperation) []*replkvv1.WriteResult)) {
	allow := replkv.Authorize(func(context.Context, replkv.Access) error { return nil })
	for name, opts := range map[string][]replkv.ServiceOption{"control: no Authorize": {replkv.AllowAll()}, "Authorize allows all": {allow}} {
		t.Run(name, func(t *testing.T) {
			withGuarded(t, func(t *testing.T, c *guarded) {
				srv, l := grpc.NewServer(), bufconn.Listen(1<<16)
				c.must(c.DB(0).RegisterClient(srv, opts...))
				go srv.Serve(l)
				defer srv.Stop()
				conn, err := grpc.NewClient("passthrough:///store", grpc.WithTransportCredentials(insecure.NewCredentials()),
					grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }))
				c.must(err)
				defer conn.Close()
				rpc := replkvv1.NewKVClient(conn)
				opened, err := rpc.OpenSession(t.Context(), &replkvv1.OpenSessionRequest{})
				c.must(err)
				test(t, c, func(ops ...*replkvv1.WriteOperation) []*replkvv1.WriteResult {
					res, err := rpc.Write(t.Context(), &replkvv1.WriteRequest{Session: opened.Session, Seq: 1, Operations: ops})
					c.must(err)
					return res.Results
				})
			})
		})
	}
}

var (
	grantSeven  = &replkvv1.WriteOperation{Operation: &replkvv1.WriteOperation_Grant{Grant: &replkvv1.GrantRequest{Id: 7, TtlMs: 60_000}}}
	attachSeven = &replkvv1.WriteOperation{Operation: &replkvv1.WriteOperation_Set{Set: &replkvv1.SetRequest{Key: []byte("k"), Lease: 7}}}
	revokeSeven = &replkvv1.WriteOperation{Operation: &replkvv1.WriteOperation_Revoke{Revoke: &replkvv1.RevokeRequest{Id: 7}}}
)

func TestBatchRevokesTheLeaseThatItGrants(t *testing.T) {
	withBatches(t, func(t *testing.T, c *guarded, send func(...*replkvv1.WriteOperation) []*replkvv1.WriteResult) {
		res := send(grantSeven, attachSeven, revokeSeven)
		if info, err := c.DB(0).TimeToLive(t.Context(), 7, kv.WithKeys()); !errors.Is(err, kv.ErrLeaseNotFound) {
			t.Errorf("Revoke has answered %.70q, but the lease exists: %+v, %v", res[2].Error, info, err)
		}
	})
}

func TestBatchWithUnknownLeaseAnswersItsRetryAlike(t *testing.T) {
	withBatches(t, func(t *testing.T, c *guarded, send func(...*replkvv1.WriteOperation) []*replkvv1.WriteResult) {
		if first, again := send(attachSeven, grantSeven)[0], send(attachSeven, grantSeven)[0]; !proto.Equal(first, again) {
			t.Errorf("first %.70q, then %.170q", first.Error, again.Error)
		}
	})
}

// An import with the secret keeps the IDs of leases. Those of keys with a TTL then belong to
// revisions that a younger cluster has yet to reach.
func TestCredentialCannotReuseAnImportedLease(t *testing.T) {
	sweep.Heavy(t)
	for name, offset := range map[string]kv.LeaseID{"control: another ID": 5, "the ID of a later revision": 0} {
		t.Run(name, func(t *testing.T) {
			withListed(t, 3, func(t *testing.T, l *listed) {
				l.start(0, 1, 2)
				l.has(1, 3)
				l.has(2, 3)
				c, ctx := &guarded{listed: l}, t.Context()
				leader := c.Leader()
				db, credential := c.DB(leader), c.issue(secret.Rights{Name: "mail", Write: []string{"mail/"}}, time.Hour)
				var mail []*client.Client
				for _, i := range c.others(leader) {
					mail = append(mail, c.dial(credential, i))
					_, err := mail[len(mail)-1].Set(ctx, "mail/connected", nil)
					c.must(err)
					c.Delay(i, leader, 5*time.Millisecond)
					c.Delay(leader, i, 5*time.Millisecond)
				}
				for wait := time.Duration(0); wait < 60*time.Millisecond; wait += 2 * time.Millisecond {
					rev, err := db.Revision(ctx)
					c.must(err)
					id, err := db.Grant(ctx, time.Hour, kv.WithLeaseID(ownLease(rev+3)+offset)) // as replkv import does
					c.must(err)
					_, err = db.Set(ctx, "mail/imported", nil, kv.WithLease(id))
					c.must(err)
					time.Sleep(time.Second)
					var wg sync.WaitGroup
					for i, db := range mail {
						wg.Go(func() {
							time.Sleep(time.Duration(i) * 8 * time.Millisecond)
							db.Revoke(ctx, id)
						})
					}
					time.Sleep(wait)
					key := fmt.Sprint("billing/", wait)
					_, err = db.Set(ctx, key, nil, kv.TTL(time.Hour))
					c.must(err)
					wg.Wait()
					if _, err := db.Get(ctx, key); err != nil {
						t.Errorf("a credential for mail/ has deleted %s: %v", key, err)
					}
				}
			})
		})
	}
}
