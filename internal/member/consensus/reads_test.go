package consensus

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/kv"
)

var errTimeout = errors.New("request timed out")

// TestReadersLimits checks the limits of readers that share a batch. When one reader's limit
// passes, only that reader fails, and the others receive the result of a later batch. When the
// store stops, all waiting readers must receive an error.
func TestReadersLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancelCause(t.Context())
		r := newReads(&Node{cfg: Config{Ctx: ctx}})
		limit := func(d time.Duration) context.Context {
			limit, cancel := context.WithTimeoutCause(ctx, d, errTimeout)
			t.Cleanup(cancel)
			return limit
		}
		type answer struct {
			index uint64
			err   error
			at    time.Duration
		}
		began := time.Now()
		join := func(ctx, limit context.Context) <-chan answer {
			out := make(chan answer, 1)
			go func() {
				b, err := r.join(ctx, limit)
				a := answer{err: err, at: time.Since(began)}
				if err == nil {
					a.index = b.index
				}
				out <- a
			}()
			synctest.Wait()
			return out
		}
		own, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		late := join(t.Context(), limit(3*time.Second))
		soon := join(t.Context(), limit(time.Second)) // the earliest limit counts, even if it belongs to a reader that joined later
		brief := join(own, ctx)
		if a := <-soon; !errors.Is(a.err, errTimeout) || a.at != time.Second {
			t.Errorf("the reader with the earliest limit: %v after %v", a.err, a.at)
		}
		if a := <-brief; !errors.Is(a.err, context.DeadlineExceeded) || a.at != 2*time.Second {
			t.Errorf("a ctx that ends: %v after %v", a.err, a.at)
		}
		r.end(r.take(), readAnswer{index: 7})
		if a := <-late; a.index != 7 || a.err != nil || a.at != 2*time.Second {
			t.Errorf("a reader with a later limit: %d, %v after %v", a.index, a.err, a.at)
		}
		waits := join(t.Context(), limit(time.Second))
		stop(kv.ErrClosed)
		r.close()
		if a := <-waits; !errors.Is(a.err, kv.ErrClosed) {
			t.Errorf("a reader that waits while the store stops: %v", a.err)
		}
		if a := <-join(t.Context(), limit(time.Second)); !errors.Is(a.err, kv.ErrClosed) {
			t.Errorf("a reader that arrives after that: %v", a.err)
		}
	})
}
