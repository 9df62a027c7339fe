package transfer

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/raftlog"
)

// TestByteRate checks that concurrent callers share the rate, that no burst exceeds rateSlack, and
// that callers stop waiting when their ctx is done.
func TestByteRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := Rate{PerSecond: 1 << 20}
		began := time.Now()
		var wg sync.WaitGroup
		for range 3 {
			wg.Go(func() {
				for range 32 {
					if err := r.Wait(t.Context(), 64<<10); err != nil {
						t.Error(err)
					}
				}
			})
		}
		wg.Wait()
		if took := time.Since(began); took != 6*time.Second-rateSlack {
			t.Errorf("6 MiB at 1 MiB/s took %v", took)
		}

		time.Sleep(time.Hour) // idle time must not accumulate
		began = time.Now()
		if err := r.Wait(t.Context(), 1<<20); err != nil || time.Since(began) != time.Second-rateSlack {
			t.Errorf("1 MiB after an idle hour took %v, %v", time.Since(began), err)
		}

		ctx, cancel := context.WithCancelCause(t.Context())
		gone := errors.New("gone")
		time.AfterFunc(time.Millisecond, func() { cancel(gone) })
		began = time.Now()
		if err := r.Wait(ctx, 1<<30); err != gone || time.Since(began) != time.Millisecond {
			t.Errorf("after %v: %v", time.Since(began), err)
		}

		began = time.Now()
		if err := (&Rate{PerSecond: -1}).Wait(t.Context(), 1<<40); err != nil || time.Since(began) != 0 {
			t.Errorf("without a limit: %v, %v", time.Since(began), err)
		}
	})
}

// TestFeedEnds checks that a stream ends when the member is no longer the leader, and that a
// throttled reader returns when the store is closed.
func TestFeedEnds(t *testing.T) {
	l, err := raftlog.Open(t.TempDir(), raftlog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	g := raftlog.NewGuard(l, raftlog.GuardOptions{})
	defer g.Close()
	pin, _ := g.Pin(1)
	ctx, cancel := context.WithCancelCause(t.Context())
	leads := true
	r := &Reader{ReadCloser: io.NopCloser(strings.NewReader("0123456789")), Pin: pin,
		Rate: &Rate{PerSecond: 1 << 20}, Ctx: ctx, Leads: func() bool { return leads }}
	buf := make([]byte, 2)
	if n, err := r.Read(buf); n != 2 || err != nil {
		t.Fatal(n, err)
	}
	leads = false
	if n, err := r.Read(buf); n != 0 || err != errNoLongerLeader {
		t.Errorf("no longer leader: %d, %v", n, err)
	}
	leads = true
	r.Rate.free = time.Now().Add(time.Hour)
	waits := make(chan error)
	go func() {
		n, err := r.Read(buf)
		if n != 0 {
			t.Errorf("%d bytes with %v", n, err)
		}
		waits <- err
	}()
	cancel(kv.ErrClosed)
	if err := <-waits; err != kv.ErrClosed {
		t.Error(err)
	}
}

// TestRateFollowsDemand checks that the default rate applies only while there are calls, and that an explicit one always does.
func TestRateFollowsDemand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var busyUntil time.Time
		demand := &Demand{Calls: func() uint64 { // 50 per second
			return uint64(min(time.Now().UnixMilli(), busyUntil.UnixMilli()) / 20)
		}}
		send := func(r *Rate, busy time.Duration) time.Duration {
			began := time.Now()
			busyUntil = began.Add(busy)
			for range 10 {
				if err := r.Wait(t.Context(), busyPerSecond); err != nil {
					t.Fatal(err)
				}
			}
			return time.Since(began)
		}
		r := NewSendRate(0, demand)
		if took := send(r, time.Hour); took != 10*time.Second-rateSlack {
			t.Errorf("beside callers, the bytes of 10 s took %v", took)
		}
		if took := send(r, 2500*time.Millisecond); took < 2500*time.Millisecond || took > 2500*time.Millisecond+2*quietTime {
			t.Errorf("with callers for 2.5 s, they took %v", took)
		}
		if took := send(NewSendRate(busyPerSecond, demand), 0); took != 10*time.Second-rateSlack {
			t.Errorf("at an explicit rate, they took %v", took)
		}
	})
}
