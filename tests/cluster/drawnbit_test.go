package cluster_test

import (
	"errors"
	"testing"
	"time"

	"github.com/replkv/replkv/kv"
)

func TestCredentialEndsOnlyLeasesWithTheDrawnBit(t *testing.T) {
	withGuarded(t, func(t *testing.T, c *guarded) {
		ctx, mail := t.Context(), c.as("mail", time.Hour)
		for id, want := range map[kv.LeaseID]error{0x5bd1e9955bd9e995: nil, 0x5bd1e9955bd1e995: kv.ErrPermissionDenied} {
			_, err := mail.Grant(ctx, time.Hour, kv.WithLeaseID(id))
			c.must(err)
			if err := mail.Revoke(ctx, id); !errors.Is(err, want) {
				t.Errorf("%x: %v, want %v", id, err, want)
			}
		}
	})
}

// The keys of one transaction get consecutive IDs, which all count as unguessable.
func TestCredentialLearnsNothingOfTheNextKeyInATransaction(t *testing.T) {
	for name, together := range map[string]bool{"control": false, "one transaction": true} {
		t.Run(name, func(t *testing.T) {
			withGuarded(t, func(t *testing.T, c *guarded) {
				ctx, mail := t.Context(), c.as("mail", time.Hour)
				own, other := kv.SetOp("mail/a", nil), kv.SetOp("billing/b", nil)
				own.TTL, other.TTL = time.Minute, 17*time.Minute
				txns := [][]kv.Op{{own}, {other}}
				if together {
					txns = [][]kv.Op{{own, other}}
				}
				for _, ops := range txns {
					_, err := c.DB(0).Txn(ctx, kv.Txn{Then: ops})
					c.must(err)
				}
				item, err := mail.Get(ctx, "mail/a")
				c.must(err)
				if info, err := mail.TimeToLive(ctx, item.Lease+1); err == nil {
					t.Errorf("a credential for mail/ learns of a key below billing/: %+v", info)
				}
			})
		})
	}
}
