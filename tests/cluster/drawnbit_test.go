package cluster_test

import (
	"testing"
	"time"

	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/kv"
)

// A client of KV.Write must draw its IDs itself, and the protocol does not mention bit 19. Earlier releases left it to chance, too.
func TestCredentialClosesASessionWithARandomID(t *testing.T) {
	for name, id := range map[string]kv.LeaseID{"control": 0x5bd1e9955bd9e995, "bit 19 is clear": 0x5bd1e9955bd1e995} {
		t.Run(name, func(t *testing.T) {
			withGuarded(t, func(t *testing.T, c *guarded) {
				ctx, mail := t.Context(), c.as("mail", time.Hour)
				_, err := mail.Grant(ctx, time.Hour, kv.WithLeaseID(id))
				c.must(err)
				s, err := concurrency.ResumeSession(ctx, mail, id)
				c.must(err)
				if err := s.Close(ctx); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// docs/security.md says that a credential cannot end a lease whose ID could be guessed.
func TestCredentialIsKeptFromARoundLeaseID(t *testing.T) {
	for name, id := range map[string]kv.LeaseID{"control": 100_000, "a million": 1_000_000} {
		t.Run(name, func(t *testing.T) {
			withGuarded(t, func(t *testing.T, c *guarded) {
				_, err := c.DB(0).Grant(t.Context(), time.Hour, kv.WithLeaseID(id))
				c.must(err)
				if c.as("mail", time.Hour).Revoke(t.Context(), id) == nil {
					t.Errorf("a credential has ended the lease %d of another program", id)
				}
			})
		})
	}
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
