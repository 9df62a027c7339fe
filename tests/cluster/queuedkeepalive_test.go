package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/replkv/replkv"
)

// TestStallEndsNoKeyThatIsKeptAlive has keep-alives that are called in time, but wait behind
// another one whose commit stalls.
func TestStallEndsNoKeyThatIsKeptAlive(t *testing.T) {
	withExpiringStore(t, func(t *testing.T, s *expiringStore) {
		db := s.DB(0)
		end := time.Now().Add(12 * time.Second)
		var wg sync.WaitGroup
		for i, ttl := range []time.Duration{time.Hour, 3 * time.Second, 3 * time.Second} {
			id := s.login(fmt.Sprint(i), ttl)
			wg.Go(func() {
				for ; time.Now().Before(end); time.Sleep(time.Second) {
					if _, err := db.KeepAliveOnce(t.Context(), id); err != nil {
						t.Errorf("key %d: %v", i, err)
						return
					}
				}
			})
			time.Sleep(100 * time.Millisecond)
		}
		setFor(t, db, "abandoned", 5*time.Second)
		time.Sleep(2200 * time.Millisecond)
		s.commitsTake(4 * time.Second)
		time.Sleep(time.Second)
		s.commitsTake(0)
		time.Sleep(4500 * time.Millisecond)
		if exists(t, db, "abandoned") {
			t.Error("a key without keep-alives is left a second after the stall")
		}
		wg.Wait()
	})
}

// TestKeepAliveOutlastsAStall has a stall in which KeepAlive gives up several attempts.
func TestKeepAliveOutlastsAStall(t *testing.T) {
	withExpiringStore(t, func(t *testing.T, s *expiringStore) {
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		var wg sync.WaitGroup
		for i := range 3 {
			id := s.login(fmt.Sprint(i), 3*time.Second)
			wg.Go(func() {
				if err := s.DB(0).KeepAlive(ctx, id); !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("key %d: %v", i, err)
				}
			})
			time.Sleep(100 * time.Millisecond)
		}
		for _, stall := range []time.Duration{4 * time.Second, 8 * time.Second} {
			time.Sleep(2200 * time.Millisecond)
			s.commitsTake(stall)
			time.Sleep(time.Second)
			s.commitsTake(0)
			time.Sleep(stall)
		}
		wg.Wait()
	})
}

func TestKeepAliveOfAnEndedLockDelaysNoOther(t *testing.T) {
	withExpiringStore(t, func(t *testing.T, s *expiringStore) {
		db := s.DB(0)
		s.login("login", time.Hour)
		lock := hold(t, db, "lock", time.Minute)
		ending := hold(t, db, "ending", time.Second)
		s.commitsTake(2 * time.Second)
		defer s.commitsTake(0)
		time.Sleep(1050 * time.Millisecond)
		var wg sync.WaitGroup
		wg.Go(func() {
			if _, err := db.KeepAliveOnce(t.Context(), ending); !errors.Is(err, replkv.ErrLeaseNotFound) {
				t.Errorf("the late keep-alive: %v", err)
			}
		})
		for range 40 {
			began := time.Now()
			_, err := db.KeepAliveOnce(t.Context(), lock)
			if took := time.Since(began); err != nil || took > 500*time.Millisecond {
				t.Errorf("a keep-alive has taken %v: %v", took, err)
			}
			time.Sleep(100 * time.Millisecond)
		}
		wg.Wait()
	})
}

func TestLockEndsDuringManyKeepAlives(t *testing.T) {
	withExpiringStore(t, func(t *testing.T, s *expiringStore) {
		db := s.DB(0)
		s.fill("login/", 7000, time.Hour)
		logins, err := db.Leases(t.Context())
		noErrors(t, err)
		hold(t, db, "lock", time.Second)
		deadline := time.Now().Add(time.Second)
		time.Sleep(900 * time.Millisecond)
		s.commitsTake(200 * time.Millisecond)
		var wg sync.WaitGroup
		for _, login := range logins {
			wg.Go(func() {
				if _, err := db.KeepAliveOnce(t.Context(), login.ID); err != nil {
					t.Error(err)
				}
			})
		}
		if late := s.ends(0, "lock").Sub(deadline); late > time.Second {
			t.Errorf("the lock has ended %v late", late)
		}
		wg.Wait()
	})
}
