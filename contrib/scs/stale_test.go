package replkvscs_test

import (
	"context"
	"testing"
	"time"

	replkvscs "github.com/replkv/replkv/contrib/scs"
	"github.com/replkv/replkv/internal/testkit/stale"
	"github.com/replkv/replkv/kv"
)

type refusesTxns struct{ kv.KV }

func (refusesTxns) Txn(context.Context, kv.Txn) (kv.TxnResult, error) {
	return kv.TxnResult{}, kv.ErrReadOnly
}

func TestStaleReadsListEverySession(t *testing.T) {
	stale.Run(t, func(t *testing.T, leader, behind kv.Store) {
		check(t, replkvscs.New(leader).Commit("token", nil, time.Now().Add(day)))
		for _, store := range []kv.KV{behind, refusesTxns{leader}} {
			if all, err := replkvscs.New(store).All(); len(all) != 1 {
				t.Errorf("All through %T = %v, %v, want one session", store, all, err)
			}
		}
	})
}

func TestStaleReadsKeepALogoutUntilTheDeadline(t *testing.T) {
	stale.Run(t, func(t *testing.T, leader, behind kv.Store) {
		check(t, replkvscs.New(leader).Commit("token", nil, time.Now().Add(7*day)))
		check(t, replkvscs.New(behind).Delete("token"))
		item, err := leader.Get(t.Context(), "token")
		check(t, err)
		if lease, err := leader.TimeToLive(t.Context(), item.Lease); lease.TTL < 6*day {
			t.Errorf("the logout lasts %v, %v, want a week", lease.TTL, err)
		}
	})
}
