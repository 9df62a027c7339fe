package concurrency_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// acquire takes the lock "job", and releases it at the end of the test.
func acquire(ctx context.Context, t *testing.T, store concurrency.Store, cfg concurrency.LockConfig) *concurrency.Lock {
	t.Helper()
	l, err := concurrency.Acquire(ctx, store, "job", cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Release(context.Background()) })
	return l
}

func TestCutOffHolderIsToldAMarginEarly(t *testing.T) {
	for _, c := range []struct {
		cfg           concurrency.LockConfig
		works, margin time.Duration
	}{
		{concurrency.LockConfig{}, 0, 3 * time.Second},
		{concurrency.LockConfig{}, time.Minute, 3 * time.Second},
		{concurrency.LockConfig{TTL: 6 * time.Second, Margin: 2 * time.Second}, time.Minute, 2 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			db := replkvtest.Open(t)
			cut := &slow{Store: db}
			first := acquire(t.Context(), t, cut, c.cfg)
			time.Sleep(c.works)
			if first.Err() != nil {
				t.Fatal(first.Err())
			}
			cut.fails.Store(true)
			told := make(chan time.Time, 1)
			go func() { <-first.Done(); told <- time.Now() }()
			second := acquire(t.Context(), t, db, c.cfg)
			began := time.Now()
			if lead := began.Sub(<-told); lead < c.margin || lead > c.margin+time.Second {
				t.Errorf("%+v: the holder was told %v before its successor began", c, lead)
			}
			if second.Token() <= first.Token() {
				t.Errorf("token %d follows %d", second.Token(), first.Token())
			}
			wantOwner(t, db, first.IsOwner(), false)
			wantError(t, "Release", first.Release(t.Context()), concurrency.ErrSessionEnded)
			wantOwner(t, db, second.IsOwner(), true)
		})
	}
}

func TestContextLimitsOnlyTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		l := acquire(ctx, t, db, concurrency.LockConfig{})
		_, err := concurrency.TryAcquire(ctx, db, "job", concurrency.LockConfig{})
		wantError(t, "TryAcquire", err, concurrency.ErrLocked)
		_, err = concurrency.Acquire(ctx, db, "job", concurrency.LockConfig{})
		wantError(t, "Acquire", err, context.DeadlineExceeded)
		if keys := keysOf(t, db, "job"); len(keys) != 1 {
			t.Errorf("the queue has %q", keys)
		}
		time.Sleep(time.Minute)
		wantOwner(t, db, l.IsOwner(), true)

		l.Release(ctx) // which is done
		<-l.Done()
		time.Sleep(time.Second)
		wantOwner(t, db, l.IsOwner(), false)
		if err := l.Release(t.Context()); err != nil {
			t.Errorf("a second Release: %v", err)
		}
	})
}

func TestAcquireOutlastsItsLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		first := acquire(t.Context(), t, db, concurrency.LockConfig{})
		cut := &slow{Store: db}
		cut.fails.Store(true)
		time.AfterFunc(time.Minute, func() { cut.fails.Store(false); first.Release(context.Background()) })
		wantOwner(t, db, acquire(t.Context(), t, cut, concurrency.LockConfig{}).IsOwner(), true)
	})
}

func TestReleaseReportsARevokedLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		l := acquire(t.Context(), t, db, concurrency.LockConfig{})
		it, err := db.Get(t.Context(), keysOf(t, db, "job")[0])
		if err != nil {
			t.Fatal(err)
		}
		if err := db.Revoke(t.Context(), it.Lease); err != nil {
			t.Fatal(err)
		}
		wantError(t, "Release", l.Release(t.Context()), concurrency.ErrSessionEnded)
	})
}

func TestAcquireRefusesBadInput(t *testing.T) {
	for name, cfg := range map[string]concurrency.LockConfig{
		"":                {},
		"short TTL":       {TTL: time.Millisecond},
		"negative margin": {Margin: -time.Second},
		"large margin":    {Margin: concurrency.DefaultTTL/3 + 1},
	} {
		_, err := concurrency.Acquire(t.Context(), nil, name, cfg)
		wantError(t, name, err, kv.ErrInvalidArgument)
	}
}
