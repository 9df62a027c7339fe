package queue_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
)

func thisProcess(t *testing.T) string {
	t.Helper()
	host, err := os.Hostname()
	must(t, err)
	return fmt.Sprintf("%s:%d", host, os.Getpid())
}

// wantLost waits until the context of an attempt has ended with ErrLost.
func wantLost(t *testing.T, ctx context.Context) {
	t.Helper()
	select {
	case <-ctx.Done():
	case <-time.After(time.Second):
	}
	if cause := context.Cause(ctx); !errors.Is(cause, queue.ErrLost) {
		t.Fatalf("the cause of the attempt's context is %v, want ErrLost", cause)
	}
}

type hangingAttempt struct {
	ctx context.Context
	*job
}

// hang returns a function for Work that reports each attempt, and returns when its context ends.
func hang() (do func(context.Context, *job) error, begun <-chan hangingAttempt) {
	attempts := make(chan hangingAttempt, 10)
	return func(ctx context.Context, j *job) error {
		attempts <- hangingAttempt{ctx, j}
		<-ctx.Done()
		return ctx.Err()
	}, attempts
}

func TestAbort(t *testing.T) {
	for name, opts := range map[string][]queue.Option{"plain": nil, "unique": {queue.Unique("a")}, "group": {queue.Group("a")}} {
		t.Run(name, func(t *testing.T) {
			onBoth(t, func(t *testing.T, q jobs) {
				q.OnFailure = func(f queue.Failure) { t.Errorf("OnFailure has got %+v", f) }
				do, begun := hang()
				stop := work(t, q, 1, do)
				for range 2 { // the worker goes on after an abort
					id := enqueue(t, q, "", opts...)
					a := <-begun
					if err := q.Cancel(t.Context(), id); !errors.Is(err, kv.ErrNotFound) || !strings.Contains(err.Error(), "Abort") {
						t.Errorf("Cancel returned %v, want an ErrNotFound that names Abort", err)
					}
					time.Sleep(time.Minute)
					wantAge(t, q.RunningAge, time.Minute)
					must(t, q.Abort(t.Context(), id))
					wantLost(t, a.ctx)
					if _, err := q.Store.Update(t.Context(), a.Finish); !errors.Is(err, queue.ErrLost) {
						t.Errorf("Finish returned %v, want ErrLost", err)
					}
					wantAge(t, q.RunningAge, 0)
					wantNotFound(t, "a second Abort", q.Abort(t.Context(), id))
				}
				stop()
				wantNoKeys(t, q)
			})
		})
	}
}

func TestAbortStopsOnlyItsJob(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		do, begun := hang()
		work(t, q, 3, do)
		for range 3 {
			enqueue(t, q, "")
		}
		runs, finished, aborted := <-begun, <-begun, <-begun
		_, err := q.Store.Update(t.Context(), finished.Finish)
		must(t, err)
		rollBack := errors.New("roll back")
		_, err = q.Store.Update(t.Context(), func(tx *kv.Tx) error { return errors.Join(aborted.Finish(tx), rollBack) })
		if !errors.Is(err, rollBack) {
			t.Fatal(err)
		}
		must(t, q.Abort(t.Context(), aborted.ID))
		wantLost(t, aborted.ctx)
		time.Sleep(time.Second)
		must(t, errors.Join(runs.ctx.Err(), finished.ctx.Err()))
	})
}

func TestAbortDuringDrain(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		q.Drain = time.Hour
		id := enqueue(t, q, "")
		do, begun := hang()
		stop := work(t, q, 1, do)
		a := <-begun
		go stop()
		time.Sleep(time.Minute)
		must(t, q.Abort(t.Context(), id))
		wantLost(t, a.ctx)
	})
}

func TestTimeout(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		q.Timeout = 3 * time.Second
		q.MaxAttempts = 2
		q.Backoff = func(int) time.Duration { return 0 }
		q.OnFailure = func(queue.Failure) {}
		start := time.Now()
		id := enqueue(t, q, "")
		work(t, q, 1, func(ctx context.Context, _ *job) error {
			<-ctx.Done()
			return context.Cause(ctx)
		})
		wantCounts(t, q, queue.Counts{Dead: 1})
		wantNotFound(t, "Abort of a dead letter", q.Abort(t.Context(), id))
		for dead, err := range q.DeadLetters(t.Context()) {
			if err != nil || dead.Attempts != 2 || !strings.Contains(dead.LastError, "Timeout") || dead.Died.Sub(start).Round(time.Second) != 6*time.Second {
				t.Errorf("the dead letter is %+v, %v; want two attempts that have reached the Timeout after 6 s", dead, err)
			}
		}
	})
}

func TestAbortDoesNotDelayNextJob(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		ids := fillGroup(t, q, "a", 10)
		do, begun := hang()
		work(t, q, 1, do)
		start := time.Now()
		for _, id := range ids {
			<-begun
			must(t, q.Abort(t.Context(), id))
		}
		if took := time.Since(start); took > 50*time.Millisecond {
			t.Errorf("the aborts took %v, want no pause", took)
		}
	})
}
