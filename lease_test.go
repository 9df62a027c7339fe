package replkv

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestLeaseTTLIsLimited(t *testing.T) {
	db := openSingle(t, t.TempDir())
	if _, err := db.Grant(t.Context(), MaxLongLeaseTTL+time.Second); !errors.Is(err, ErrInvalidArgument) {
		t.Errorf("got %v", err)
	}
}

// TestCloseEndsKeepAlive checks that KeepAlive returns when the store is closed.
func TestCloseEndsKeepAlive(t *testing.T) {
	db, err := Open(Config{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	id, err := db.Grant(t.Context(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- db.KeepAlive(context.Background(), id) }()
	if err := db.Close(); err != nil {
		t.Error(err)
	}
	if err := <-ended; !errors.Is(err, ErrClosed) || errors.Is(err, context.Canceled) {
		t.Errorf("KeepAlive: %v", err)
	}
}

// TestLeaseListsWait checks that a call for the keys of a lease waits while maxLeaseLists others are running.
func TestLeaseListsWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := openSingle(t, t.TempDir())
		id, err := db.Grant(t.Context(), time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := db.Set(t.Context(), "k", nil, WithLease(id)); err != nil {
			t.Fatal(err)
		}
		for range maxLeaseLists {
			db.leaseLists <- struct{}{}
		}
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		if _, err := db.TimeToLive(ctx, id, WithKeys()); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("at the limit: %v", err)
		}
		<-db.leaseLists
		for range 2 { // the first call must leave room for the second
			if info, err := db.TimeToLive(t.Context(), id, WithKeys()); err != nil || len(info.Keys) != 1 {
				t.Errorf("below the limit: %v, %v", info.Keys, err)
			}
		}
	})
}
