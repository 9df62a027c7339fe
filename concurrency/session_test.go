package concurrency_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

func TestSession(t *testing.T) {
	everyStore(t, func(t *testing.T, store concurrency.Store) {
		ctx := t.Context()
		s := newSession(t, store, 0)
		if info, err := store.TimeToLive(ctx, s.Lease()); err != nil || info.TTL != concurrency.DefaultTTL {
			t.Errorf("the lease is %+v, %v", info, err)
		}
		if s.Err() != nil {
			t.Error(s.Err())
		}
		if err := s.Close(ctx); err != nil {
			t.Fatal(err)
		}
		<-s.Done()
		if err := s.Err(); !errors.Is(err, concurrency.ErrSessionEnded) {
			t.Errorf("a closed session returned %v", err)
		}
		if _, err := store.Get(s.Context(), "k"); !errors.Is(err, concurrency.ErrSessionEnded) {
			t.Errorf("a Get with the context of a closed session returned %v", err)
		}
		if _, err := store.TimeToLive(ctx, s.Lease()); !errors.Is(err, kv.ErrLeaseNotFound) {
			t.Errorf("its lease: %v", err)
		}
		if err := s.Close(ctx); err != nil {
			t.Errorf("a second Close: %v", err)
		}
		_, err := concurrency.NewSession(ctx, store, time.Millisecond)
		wantError(t, "a short TTL", err, kv.ErrInvalidArgument)
	})
}

// TestSessionLives checks that a session stays alive for much longer than its TTL, and that its
// lease expires once ctx is canceled.
func TestSessionLives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ttl = 3 * time.Second
		db := replkvtest.Open(t)
		ctx, cancel := context.WithCancel(context.Background())
		s, err := concurrency.NewSession(ctx, db, ttl)
		if err != nil {
			t.Fatal(err)
		}
		lock(t, concurrency.NewMutex(s, "job"))
		time.Sleep(10 * ttl)
		if s.Err() != nil || len(keysOf(t, db, "job")) != 1 {
			t.Fatalf("the session was lost: %v", s.Err())
		}
		cancel()
		<-s.Done()
		if err := s.Err(); !errors.Is(err, context.Canceled) || !errors.Is(err, concurrency.ErrSessionEnded) {
			t.Errorf("the session returned %v", err)
		}
		if len(keysOf(t, db, "job")) != 1 {
			t.Error("the key was deleted too early")
		}
		time.Sleep(ttl + time.Second)
		if len(keysOf(t, db, "job")) != 0 {
			t.Error("the key still exists")
		}
	})
}

// TestSessionLost checks that waiting sessions and lock holders notice that their lease has ended.
func TestSessionLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		a, b := newSession(t, db, 0), newSession(t, db, 0)
		ma, mb := concurrency.NewMutex(a, "job"), concurrency.NewMutex(b, "job")
		lock(t, ma)
		waited := make(chan error)
		go func() { _, err := mb.Lock(context.Background()); waited <- err }()
		queued(t, db, "job", 2)
		synctest.Wait()
		for _, s := range []*concurrency.Session{b, a} { // long before the next keep-alive
			if err := db.Revoke(t.Context(), s.Lease()); err != nil {
				t.Fatal(err)
			}
		}
		err := <-waited
		wantError(t, "Lock", err, concurrency.ErrSessionEnded)
		wantError(t, "Lock", err, kv.ErrLeaseNotFound)
		wantOwner(t, db, ma.IsOwner(), false)
		wantError(t, "Unlock", ma.Unlock(t.Context()), concurrency.ErrSessionEnded)
		wantError(t, "a second Unlock", ma.Unlock(t.Context()), concurrency.ErrNotHeld)
		<-ma.Done()
	})
}

// slow delays the responses to keep-alives, or makes them fail.
type slow struct {
	concurrency.Store
	takes time.Duration
	fails atomic.Bool
}

func (s *slow) KeepAliveOnce(ctx context.Context, id kv.LeaseID) (time.Duration, error) {
	if s.fails.Load() {
		return 0, &kv.Error{Op: "KeepAliveOnce", Err: kv.ErrNoLeader}
	}
	ttl, err := s.Store.KeepAliveOnce(ctx, id)
	select {
	case <-time.After(s.takes):
	case <-ctx.Done():
		return 0, &kv.Error{Op: "KeepAliveOnce", Err: ctx.Err()}
	}
	return ttl, err
}

// TestSessionLostBeforeTTL checks that Done is closed four fifths of the TTL after the last successful
// keep-alive was sent, however long its response took.
func TestSessionLostBeforeTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ttl = 15 * time.Second
		const life = 12 * time.Second
		s := &slow{Store: replkvtest.Open(t), takes: ttl / 6}
		began := time.Now()
		session := newSession(t, s, ttl)
		time.Sleep(life/3 + ttl/6 + time.Second) // the first keep-alive was sent after a third of that life
		s.fails.Store(true)
		<-session.Done()
		if lived := time.Since(began); lived != life/3+life {
			t.Errorf("the session ended after %v, want %v", lived, life/3+life)
		}
		began = time.Now()
		<-newSession(t, s, ttl).Done()
		if lived := time.Since(began); lived != life {
			t.Errorf("a session that was never kept alive ended after %v", lived)
		}
	})
}

// TestOtherSessionEnds checks a call with the context of a session that ends during the call. The call
// must report that, and must not end its own session.
func TestOtherSessionEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		other, healthy := newSession(t, db, 0), newSession(t, db, 0)
		lock(t, concurrency.NewMutex(newSession(t, db, 0), "job"))
		time.AfterFunc(time.Second, func() { db.Revoke(context.Background(), other.Lease()) })
		_, err := concurrency.NewMutex(healthy, "job").Lock(other.Context())
		wantError(t, "Lock", err, concurrency.ErrSessionEnded)
		if healthy.Err() != nil {
			t.Errorf("the healthy session has ended: %v", healthy.Err())
		}
	})
}

// TestStoreClosed checks that waiting calls return when the store is closed, and that the session's
// keys are deleted after its TTL.
func TestStoreClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		lock(t, concurrency.NewMutex(newSession(t, db, 0), "job"))
		s := newSession(t, db, 0)
		waited := make(chan error)
		go func() { _, err := concurrency.NewMutex(s, "job").Lock(context.Background()); waited <- err }()
		queued(t, db, "job", 2)
		synctest.Wait()
		if err := db.Close(); err != nil {
			t.Fatal(err)
		}
		wantError(t, "Lock", <-waited, kv.ErrClosed)
		<-s.Done()
	})
}

// TestClientClosed checks that closing a client ends its sessions.
func TestClientClosed(t *testing.T) {
	c := dial(t, replkvtest.Open(t))
	s := newSession(t, c, kv.MinLeaseTTL)
	lock(t, concurrency.NewMutex(s, "job"))
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	<-s.Done()
	_, err := concurrency.NewSession(t.Context(), c, 0)
	wantError(t, "NewSession", err, kv.ErrClosed)
}

// full is a store that refuses values once its quota is exceeded.
type full struct {
	concurrency.Store
	exceeded atomic.Bool
}

func (s *full) Set(ctx context.Context, key string, value []byte, opts ...kv.SetOption) (kv.Revision, error) {
	if s.exceeded.Load() {
		return 0, kv.ErrQuota
	}
	return s.Store.Set(ctx, key, value, opts...)
}

// TestUnlockWithExceededQuota checks that a resumed session can release its lock while the store only
// accepts deletions.
func TestUnlockWithExceededQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &full{Store: replkvtest.Open(t)}
		ctx, crash := context.WithCancel(context.Background())
		before, err := concurrency.NewSession(ctx, store, time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		lock(t, concurrency.NewMutex(before, "job"))
		crash()
		s, err := concurrency.ResumeSession(t.Context(), store, before.Lease())
		if err != nil {
			t.Fatal(err)
		}
		m := concurrency.NewMutex(s, "job")
		lock(t, m)
		store.exceeded.Store(true)
		unlock(t, m)
		if err := s.Close(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// TestResumeSession checks that a resumed session still holds its locks and can release them.
func TestResumeSession(t *testing.T) {
	everyStore(t, func(t *testing.T, store concurrency.Store) {
		ctx, crash := context.WithCancel(context.Background())
		before, err := concurrency.NewSession(ctx, store, time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		token := lock(t, concurrency.NewMutex(before, "job"))
		if _, err := concurrency.NewElection(before, "leader").Campaign(t.Context(), []byte("old address")); err != nil {
			t.Fatal(err)
		}
		crash()
		<-before.Context().Done()

		s, err := concurrency.ResumeSession(t.Context(), store, before.Lease())
		if err != nil {
			t.Fatal(err)
		}
		other := concurrency.NewMutex(newSession(t, store, 0), "job")
		if _, err := other.TryLock(t.Context()); !errors.Is(err, concurrency.ErrLocked) {
			t.Errorf("another session: %v", err)
		}
		m := concurrency.NewMutex(s, "job")
		if again, err := m.TryLock(t.Context()); err != nil || again != token {
			t.Errorf("token %d, %v; want %d", again, err, token)
		}
		unlock(t, m)
		lock(t, other)
		unlock(t, other)
		for range 2 {
			lock(t, m)
			unlock(t, m)
		}
		e := concurrency.NewElection(s, "leader")
		if _, err := e.Campaign(t.Context(), []byte("new address")); err != nil {
			t.Fatal(err)
		}
		if it, err := e.Leader(t.Context()); err != nil || string(it.Value) != "new address" {
			t.Errorf("the leader is %+v, %v", it, err)
		}
		if err := s.Close(t.Context()); err != nil {
			t.Error(err)
		}
		_, err = concurrency.ResumeSession(t.Context(), store, s.Lease())
		wantError(t, "a lease that has ended", err, kv.ErrLeaseNotFound)
	})
}
