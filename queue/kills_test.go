package queue_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
)

func noBackoff(int) time.Duration { return 0 }

func untilStopped(ctx context.Context, _ *job) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestKillsLeaveSpaceForShortJobs(t *testing.T) {
	for _, kills := range []int{2, 8} {
		t.Run(fmt.Sprint(kills), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db := replkvtest.Open(t)
				q := jobs{Store: db, Prefix: "q/", LeaseTTL: 2 * time.Second, Backoff: noBackoff}
				enqueue(t, q, "long")
				enqueue(t, q, "long")
				for range kills {
					conn := replkvtest.Client(t, db)
					process := q
					process.Store = conn
					time.AfterFunc(10*time.Second, func() { conn.Close() })
					process.Work(t.Context(), 3, untilStopped)
				}
				work(t, q, 3, untilStopped)
				time.Sleep(10 * time.Second)
				enqueue(t, q, "short")
				wantCounts(t, q, queue.Counts{Running: 3})
			})
		})
	}
}

// A job dies five times beside one that kills the process. That costs it two of its six attempts.
func TestNeighbourOfKillerKeepsAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		q := jobs{Store: db, Prefix: "q/", MaxAttempts: 6, LeaseTTL: 2 * time.Second, Backoff: noBackoff, OnFailure: func(queue.Failure) {}}
		enqueue(t, q, "killer")
		enqueue(t, q, "neighbour")
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		var deaths, failures atomic.Int32
		for ctx.Err() == nil {
			conn := replkvtest.Client(t, db)
			process := q
			process.Store = conn
			process.Work(ctx, 2, func(ctx context.Context, j *job) error {
				time.Sleep(time.Second)
				if j.Value == "killer" {
					deaths.Add(1)
					return conn.Close()
				}
				time.Sleep(5 * time.Second)
				if ctx.Err() == nil {
					failures.Add(1)
				}
				return errors.New("fails")
			})
		}
		wantCounts(t, q, queue.Counts{Dead: 2})
		if deaths.Load() != 6 || failures.Load() != 4 {
			t.Errorf("%d deaths and %d errors, want 6 and 4", deaths.Load(), failures.Load())
		}
	})
}
