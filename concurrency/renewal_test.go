package concurrency_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// lateRenewals answers keep-alives after 6 s, and those that are sent after until not at all.
type lateRenewals struct {
	concurrency.Store
	until time.Time
}

func (s lateRenewals) KeepAliveOnce(ctx context.Context, id kv.LeaseID) (time.Duration, error) {
	if time.Now().After(s.until) {
		return 0, kv.ErrNoLeader
	}
	ttl, err := s.Store.KeepAliveOnce(ctx, id)
	if err == nil {
		err = wait.Pause(ctx, nil, 6*time.Second)
	}
	return ttl, err
}

func TestLateRenewalCountsFromItsRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		began := time.Now()
		<-newSession(t, lateRenewals{db, began.Add(61 * time.Second)}, 0).Done()
		if lasted := time.Since(began); lasted != time.Minute+concurrency.DefaultTTL*4/5 {
			t.Errorf("the session has lasted %v", lasted)
		}
	})
}
