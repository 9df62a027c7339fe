package cluster_test

import (
	"context"
	"testing"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/cluster"
)

// TestExpiryRecoversFromALongStall has a key that becomes due long after the Set of another one has
// stalled.
func TestExpiryRecoversFromALongStall(t *testing.T) {
	withExpiringStore(t, func(t *testing.T, s *expiringStore) {
		const ttl = 10 * time.Minute
		usual := s.config
		s.config = func(i int, cfg *replkv.Config) {
			usual(i, cfg)
			cfg.WriteDeadline = ttl
		}
		s.outage(s.Stop, time.Second)
		db := s.DB(0)
		setFor(t, db, "before", ttl)
		deadline := time.Now().Add(ttl)
		time.Sleep(time.Minute)
		s.commitsTake(2 * time.Minute)
		time.AfterFunc(time.Second, func() { s.commitsTake(0) })
		ctx, cancel := context.WithTimeout(t.Context(), ttl)
		defer cancel()
		_, err := db.Set(ctx, "stalled", nil, replkv.TTL(ttl))
		noErrors(t, err)
		time.Sleep(time.Until(deadline) + 31*time.Second)
		if exists(t, db, "before") {
			t.Error("a key is more than half a minute late")
		}
		time.Sleep(50 * time.Second)
		if !exists(t, db, "stalled") {
			t.Error("the key whose Set has stalled got no time for that")
		}
		noErrors(t, cluster.CheckHealthy(db))
	})
}
