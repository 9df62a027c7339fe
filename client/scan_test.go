package client

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/testkit/kvtest"
	"github.com/replkv/replkv/kv"
)

// fill sets n keys whose values each fill a page.
func fill(t *testing.T, f *kvtest.Fake, n int) {
	t.Helper()
	for i := range n {
		if _, err := f.Set(t.Context(), fmt.Sprintf("k%02d", i), make([]byte, 1<<20)); err != nil {
			t.Fatal(err)
		}
	}
}

// watched closes left when a Scan loop on the server ends.
type watched struct {
	*kvtest.Fake
	left chan struct{}
}

func (w *watched) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	return func(yield func(kv.Item, error) bool) {
		defer close(w.left)
		w.Fake.Scan(ctx, r, opts...)(yield)
	}
}

func TestScanBreakEndsStream(t *testing.T) {
	w, b := newWorld(), &watched{kvtest.NewFake(), make(chan struct{})}
	fill(t, b.Fake, 20)
	w.serve(t, "a", b)
	for range w.client(t, Config{}, "a").Scan(t.Context(), kv.All()) {
		break
	}
	<-b.left
}

// TestScanGoesOn stops a member, or its server, halfway through a scan.
func TestScanGoesOn(t *testing.T) {
	for name, opts := range map[string][]kv.ScanOption{"all": nil, "reverse with a limit": {kv.Reverse(), kv.Limit(7)}} {
		for _, dies := range []bool{false, true} {
			c, a, b, stopA := two(t)
			fill(t, a, 10)
			fill(t, b, 10)
			a.Between = func(_ context.Context, n int) error { return map[bool]error{true: kv.ErrClosed}[n == 3 && !dies] }
			var got, want []string
			for item := range b.Scan(t.Context(), kv.All(), opts...) {
				want = append(want, item.Key)
			}
			for item, err := range c.Scan(t.Context(), kv.All(), opts...) {
				if got = append(got, item.Key); err != nil {
					t.Fatalf("%s: %v", name, err)
				} else if len(got) == 1 { // the rest must be of the first revision
					b.Set(t.Context(), item.Key+" is new", nil)
					if dies {
						stopA()
					}
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s: got %q", name, got)
			}
		}
	}
}

// TestSlowLoopBody checks that RequestTimeout limits each wait for items, but not the loop body.
func TestSlowLoopBody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, f := newWorld(), kvtest.NewFake()
		fill(t, f, 8)
		stop := w.serve(t, "a", f)
		c := w.client(t, Config{RequestTimeout: time.Second}, "a")
		n := 0
		for _, err := range c.Scan(t.Context(), kv.All()) {
			if err != nil {
				t.Fatal(err)
			}
			n++
			time.Sleep(time.Minute) // advances the fake clock
		}
		if n != 8 {
			t.Errorf("%d items", n)
		}
		f.Between = func(ctx context.Context, n int) error {
			if n == 4 {
				<-ctx.Done()
			}
			return nil
		}
		begin := time.Now()
		var last error
		for _, err := range c.Scan(t.Context(), kv.All()) {
			last = err
		}
		if !errors.Is(last, context.DeadlineExceeded) || time.Since(begin) != time.Second {
			t.Errorf("after %v: %v", time.Since(begin), last)
		}
		c.Close()
		stop()
	})
}
