package cluster_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/kv"
)

// An import grants each lease with its old ID, and attaches the keys later. An export from below
// format 4 has predictable IDs.
func TestCredentialCannotRevokeALeaseDuringItsImport(t *testing.T) {
	for name, ids := range map[string]kv.LeaseID{"control: random IDs": 0x5bd1e9955bd1e995, "IDs of format 3": 0} {
		t.Run(name, func(t *testing.T) {
			withListed(t, 3, func(t *testing.T, l *listed) {
				l.start(0, 1, 2)
				l.has(1, 3)
				l.has(2, 3)
				c, ctx := &guarded{listed: l}, t.Context()
				leader := c.Leader()
				db, follower := c.DB(leader), c.others(leader)[0]
				mail := c.dial(c.issue(secret.Rights{Name: "mail", Write: []string{"mail/"}}, time.Hour), follower)
				_, err := mail.Set(ctx, "mail/connected", nil)
				c.must(err)
				c.Delay(follower, leader, 5*time.Millisecond)
				c.Delay(leader, follower, 5*time.Millisecond)
				for rev := kv.Revision(1); rev < 15; rev++ {
					var wg sync.WaitGroup
					wg.Go(func() { mail.Revoke(ctx, ownLease(rev)) })
					time.Sleep(time.Duration(rev) * 2 * time.Millisecond)
					id, err := db.Grant(ctx, time.Hour, kv.WithLeaseID(ids+ownLease(rev))) // as replkv import does
					c.must(err)
					key := fmt.Sprint("billing/", rev)
					_, imported := db.Set(ctx, key, nil, kv.WithLease(id))
					wg.Wait()
					if _, err := db.Get(ctx, key); imported == nil && err != nil {
						t.Errorf("a credential for mail/ has deleted %s: %v", key, err)
					}
				}
			})
		})
	}
}

// The leases from below format 4 keep their predictable IDs.
func TestCredentialLearnsNothingOfOldLeases(t *testing.T) {
	for name, prepare := range map[string]func(*Cluster){"control: a new store": func(*Cluster) {}, "an older format": (*Cluster).runOld} {
		t.Run(name, func(t *testing.T) {
			withGuarded(t, func(t *testing.T, c *guarded) {
				rev, err := c.DB(0).Set(t.Context(), "billing/login", nil, kv.TTL(17*time.Minute))
				c.must(err)
				c.Stop(0)
				c.edges = nil
				c.start(0)
				reader := c.dial(c.issue(secret.Rights{Name: "reader", Read: []string{"public/"}}, time.Hour), 0)
				if info, err := reader.TimeToLive(t.Context(), ownLease(rev)); err == nil {
					t.Errorf("a reader of public/ learns of a key below billing/: %+v", info)
				}
			}, prepare)
		})
	}
}
